package example;

import io.grpc.ManagedChannel;
import io.grpc.stub.StreamObserver;
import io.starlingmesh.v1.AppError;
import io.starlingmesh.v1.ClientFrame;
import io.starlingmesh.v1.Hello;
import io.starlingmesh.v1.Register;
import io.starlingmesh.v1.Reply;
import io.starlingmesh.v1.Request;
import io.starlingmesh.v1.RpcServiceGrpc;
import io.starlingmesh.v1.SessionRequest;
import io.starlingmesh.v1.SessionResponse;
import java.util.Map;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.function.Function;

/** Serves methods until its thread is interrupted. It opens a new session whenever the sidecar restarts. */
final class Server implements Runnable {
  /** The sidecar sends at most this many requests at a time, and queues the others. */
  private static final int REQUESTS = 16;

  private final ManagedChannel channel;
  private final String application;
  private final Map<String, Function<Request, Reply.Builder>> handlers;
  private final ExecutorService workers = Executors.newFixedThreadPool(REQUESTS);

  Server(ManagedChannel channel, String application, Map<String, Function<Request, Reply.Builder>> handlers) {
    this.channel = channel;
    this.application = application;
    this.handlers = handlers;
  }

  @Override
  public void run() {
    try {
      while (true) {
        channel.resetConnectBackoff(); // gRPC would wait up to two minutes between attempts
        new Session().serve();
        Thread.sleep(1000);
      }
    } catch (InterruptedException e) {
      workers.shutdownNow();
    }
  }

  /** One stream. The ID of a request is valid only in the session that received it. */
  private final class Session implements StreamObserver<SessionResponse> {
    private final CountDownLatch closed = new CountDownLatch(1);
    private StreamObserver<SessionRequest> stream;

    void serve() throws InterruptedException {
      synchronized (this) {
        stream = RpcServiceGrpc.newStub(channel).session(this);
      }
      var hello = Hello.newBuilder().setApplication(application).setRequests(REQUESTS).setMessageMax(64 << 20);
      send(ClientFrame.newBuilder().setHello(hello));
      var register = Register.newBuilder().setId(1).addAllMethods(handlers.keySet());
      // A multicall then reaches every process of this node. Leave out a job that must run once per node.
      register.addAllForEachWorker(handlers.keySet());
      send(ClientFrame.newBuilder().setRegister(register));
      closed.await();
    }

    /** A StreamObserver is not thread-safe. */
    private synchronized void send(ClientFrame.Builder frame) {
      stream.onNext(SessionRequest.newBuilder().addFrames(frame).build());
    }

    /** Each request needs a reply, also if it was canceled or the handler threw an exception. */
    private void handle(Request request) {
      Reply.Builder reply;
      try {
        reply = handlers.get(request.getMethod()).apply(request);
      } catch (RuntimeException e) {
        reply = Reply.newBuilder().setError(AppError.newBuilder().setCode("error").setMessage(e.toString()));
      }
      send(ClientFrame.newBuilder().setReply(reply.setId(request.getId())));
    }

    @Override
    public void onNext(SessionResponse response) {
      for (var frame : response.getFramesList()) {
        switch (frame.getFrameCase()) {
          case REQUEST -> workers.execute(() -> handle(frame.getRequest()));
          case REGISTERED -> {
            var result = frame.getRegistered();
            System.err.println(result.hasFailure() ? "not registered: " + result.getFailure().getMessage() : "serving");
          }
          case GOODBYE -> System.err.println("session closed: " + frame.getGoodbye().getFailure().getMessage());
          default -> {} // a newer sidecar can send other frames
        }
      }
    }

    @Override
    public void onError(Throwable cause) {
      System.err.println("no session: " + cause.getMessage());
      closed.countDown();
    }

    @Override
    public void onCompleted() {
      closed.countDown();
    }
  }
}
