package io.starlingmesh.test;

import io.grpc.netty.shaded.io.grpc.netty.NettyChannelBuilder;
import io.grpc.netty.shaded.io.netty.channel.epoll.EpollDomainSocketChannel;
import io.grpc.netty.shaded.io.netty.channel.epoll.EpollEventLoopGroup;
import io.grpc.netty.shaded.io.netty.channel.unix.DomainSocketAddress;
import io.starlingmesh.v1.CallRequest;
import io.starlingmesh.v1.MulticallRequest;
import io.starlingmesh.v1.MulticallStreamResponse;
import io.starlingmesh.v1.Payload;
import io.starlingmesh.v1.RpcServiceGrpc;
import java.util.ArrayList;

/** Calls the local API with grpc-java. */
public final class Client {
  public static void main(String[] args) throws Exception {
    var group = new EpollEventLoopGroup(1);
    var channel =
        NettyChannelBuilder.forAddress(new DomainSocketAddress(args[0]))
            .eventLoopGroup(group)
            .channelType(EpollDomainSocketChannel.class)
            .usePlaintext()
            .build();

    var rpc = RpcServiceGrpc.newBlockingStub(channel);
    var call =
        CallRequest.newBuilder()
            .setNode("node-2")
            .setMethod("starling.ping")
            .setPayload(Payload.newBuilder().setText("hi"))
            .setTimeout("10s");
    var verdict = rpc.call(call.build()).getVerdict();
    check(verdict.getVerdict().equals("replied") && verdict.getPayload().getData().toStringUtf8().equals("hi"), verdict);

    var events = new ArrayList<MulticallStreamResponse.EventCase>();
    var multicall = MulticallRequest.newBuilder().setMethod("starling.ping").setTimeout("10s").build();
    rpc.multicallStream(multicall).forEachRemaining(e -> events.add(e.getEventCase()));
    check(events.toString().equals("[VERDICT, VERDICT, END]"), events);
    System.out.println("ok");
    channel.shutdownNow();
    group.shutdownGracefully();
  }

  private static void check(boolean ok, Object got) {
    if (!ok) {
      throw new AssertionError(got);
    }
  }
}
