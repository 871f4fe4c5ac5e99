package local

import (
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	reflectionv1 "google.golang.org/grpc/reflection/grpc_reflection_v1"
	"google.golang.org/grpc/status"

	"github.com/starlingmesh/starling/rpc"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

func TestAStockClientCanMakeCalls(t *testing.T) {
	s := newSidecar(t)
	s.serve("m", echo)
	c := s.grpcClient()
	if v, err := s.callNode(c, "a", "m", "hi"); err != nil || v.GetVerdict() != "replied" || string(v.GetPayload().GetData()) != "hi" {
		t.Errorf("a call returned %v, %v", v, err)
	}
	str, err := c.NewStream(t.Context(), &grpc.StreamDesc{ServerStreams: true}, "/starling.v1.RpcService/MulticallStream")
	if err == nil {
		err = errors.Join(str.SendMsg(&starlingv1.MulticallRequest{Method: "m"}), str.CloseSend())
	}
	if err != nil {
		t.Fatal(err)
	}
	results := 0
	for {
		m := &starlingv1.MulticallStreamResponse{}
		if err := str.RecvMsg(m); err != nil {
			if !errors.Is(err, io.EOF) || results != 3 {
				t.Errorf("the stream ended with %v after %d results", err, results)
			}
			return
		}
		if m.GetEnd() != nil && m.GetEnd().GetSummary().GetReplied() != 3 {
			t.Errorf("the end is %v", m)
		}
		if m.GetVerdict() != nil {
			results++
		}
	}
}

func TestReflectionListsTheServices(t *testing.T) {
	s := newSidecar(t)
	str, err := reflectionv1.NewServerReflectionClient(s.grpcClient()).ServerReflectionInfo(t.Context())
	if err == nil {
		err = str.Send(&reflectionv1.ServerReflectionRequest{MessageRequest: &reflectionv1.ServerReflectionRequest_ListServices{}})
	}
	if err != nil {
		t.Fatal(err)
	}
	if m, err := str.Recv(); err != nil || !strings.Contains(fmt.Sprint(m), "starling.v1.RpcService") {
		t.Errorf("got %v, %v", m, err)
	}
}

func TestAnUnknownMethodIsUnimplemented(t *testing.T) {
	s := newSidecar(t)
	for _, method := range []string{"/starling.v1.RpcService/Other", "/starling.v1.AdminService/Leave"} {
		err := s.grpcClient().Invoke(t.Context(), method, &starlingv1.LeaveRequest{}, &starlingv1.LeaveResponse{})
		if status.Code(err) != codes.Unimplemented || !strings.Contains(err.Error(), "no ") {
			t.Errorf("%s: %v", method, err)
		}
	}
}

// BenchmarkCall measures a call to the local node from this process.
func BenchmarkCall(b *testing.B) {
	s := newSidecar(b)
	request := &starlingv1.CallRequest{Target: &starlingv1.CallRequest_Node{Node: "a"}, Method: rpc.PingMethod}
	b.Run("gRPC", func(b *testing.B) {
		c := s.grpcClient()
		for b.Loop() {
			if err := c.Invoke(b.Context(), "/starling.v1.RpcService/Call", request, &starlingv1.CallResponse{}); err != nil {
				b.Fatal(err)
			}
		}
	})
	b.Run("session", func(b *testing.B) {
		a := s.connect(&starlingv1.Hello{})
		for b.Loop() {
			a.send(startFrame(&starlingv1.StartCall{Id: 1, What: &starlingv1.StartCall_Call{Call: request}}))
			if a.next().GetDone().GetCall().GetVerdict().GetVerdict() != "replied" {
				b.Fatal("no reply")
			}
		}
	})
}

func TestLargeMessagesDoNotEndTheSessionOfAStockClient(t *testing.T) {
	s := newSidecar(t)
	a := s.connectGRPC(&starlingv1.Hello{})
	a.register("m")
	payload := func(size int) *starlingv1.Payload {
		return &starlingv1.Payload{Body: &starlingv1.Payload_Data{Data: make([]byte, size)}}
	}
	call := func(node, method string, size int) *starlingv1.NodeVerdict {
		r := &starlingv1.CallRequest{Target: &starlingv1.CallRequest_Node{Node: node}, Method: method, Payload: payload(size), Timeout: "2m"}
		a.send(startFrame(&starlingv1.StartCall{Id: 1, What: &starlingv1.StartCall_Call{Call: r}}))
		return a.next().GetDone().GetCall().GetVerdict()
	}
	if v := call("b", "x", 4<<20); v.GetVerdict() != "result_lost" || v.GetExecuted() != "yes" || !strings.Contains(v.GetReason(), "message_max in Hello") {
		t.Errorf("a reply of 4 MiB: %v", v.GetReason())
	}
	if v := call("a", "m", 4<<20); v.GetVerdict() != "rejected" || v.GetExecuted() != "no" {
		t.Errorf("a request of 4 MiB for the application: %s, executed %s", v.GetVerdict(), v.GetExecuted())
	}
	r := &starlingv1.MulticallRequest{Method: rpc.PingMethod, Payload: payload(3 << 19), Timeout: "2m"}
	a.send(startFrame(&starlingv1.StartCall{Id: 1, What: &starlingv1.StartCall_Multicall{Multicall: r}}))
	var got []string
	for _, v := range a.next().GetDone().GetMulticall().GetVerdicts() {
		got = append(got, v.GetVerdict())
	}
	if fmt.Sprint(got) != "[replied replied result_lost]" {
		t.Errorf("three replies of 1.5 MiB: %v", got)
	}
}
