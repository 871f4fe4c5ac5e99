// Package cli has the commands that do not run a sidecar. Most send requests of the API to a unix socket and print the responses: as
// tables for people, and as the JSON of the API for scripts. The others start test clusters, change manifests, or run child processes.
package cli

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"connectrpc.com/connect/v2"
	"connectrpc.com/connect/v2/connecthttp"
	"connectrpc.com/connect/v2/connectproto"
	"github.com/spf13/cobra"
	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/protobuf/proto"

	"github.com/starlingmesh/starling/cmd/starling/internal/term"
	"github.com/starlingmesh/starling/rpc/api"
	"github.com/starlingmesh/starling/rpc/client"
	"github.com/starlingmesh/starling/rpc/starling/v1/starlingv1connect"
)

// API has the methods that a sidecar offers to applications.
type API struct {
	starlingv1connect.RpcServiceClient
	starlingv1connect.MembershipServiceClient
	starlingv1connect.StateServiceClient
	Socket string
}

// Connect returns the API at a unix socket. Every request opens its own connection.
func Connect(socket string) API {
	c := clientOf(socket)
	return API{
		RpcServiceClient:        starlingv1connect.NewRpcServiceClient(c),
		MembershipServiceClient: starlingv1connect.NewMembershipServiceClient(c),
		StateServiceClient:      starlingv1connect.NewStateServiceClient(c),
		Socket:                  socket,
	}
}

// ConnectAdmin returns the service for operators at an admin socket.
func ConnectAdmin(socket string) starlingv1connect.AdminServiceClient {
	return starlingv1connect.NewAdminServiceClient(clientOf(socket))
}

// clientOf returns a client that accepts responses of any size. The sidecar limits them.
func clientOf(socket string) *connect.Client {
	transport := connecthttp.NewTransport(client.HTTPClient(socket), client.URL, connecthttp.WithReadMaxBytes(0))
	return connect.NewClient(transport, limitAndExplain)
}

// CodeError is the code in an error of the API, such as STATE_FULL. errors.Is finds it.
type CodeError string

func (c CodeError) Error() string { return string(c) }

// explain removes the terms of the protocol from an error of the API, and adds the exit code of the command.
// If the end of ctx has failed the request, explain returns its cause.
func explain(ctx context.Context, err error) error {
	if err != nil && ctx.Err() != nil {
		return context.Cause(ctx)
	}
	failed, ok := errors.AsType[*connect.Error](err)
	if !ok {
		return err
	}
	err = errors.New(failed.Message())
	if code := errorCode(failed); code != "" {
		err = fmt.Errorf("%w (%w)", err, CodeError(code))
	} else if failed.Code() == connect.CodeUnavailable {
		err = fmt.Errorf("the sidecar did not complete the response: %w", err)
	}
	switch failed.Code() {
	case connect.CodeUnavailable:
		if errorCode(failed) == string(api.NotJoined) {
			return err
		}
		return term.Exit{Code: term.NoAgent, Err: err}
	case connect.CodeInvalidArgument:
		return term.Exit{Code: term.Usage, Err: err}
	case connect.CodeUnimplemented:
		return fmt.Errorf("the sidecar is older than this command; upgrade it: %w", err)
	default:
		return err
	}
}

func errorCode(failed *connect.Error) string {
	for _, d := range failed.Details() {
		value, _ := connectproto.UnmarshalErrorDetail(d)
		if info, ok := value.(*errdetails.ErrorInfo); ok {
			return info.GetReason()
		}
	}
	return ""
}

const (
	envAdminSocket = "STARLING_ADMIN_SOCKET"
	socketHelp     = "`path` of the sidecar's unix socket (default: $STARLING_SOCKET, then " + client.DefaultSocket +
		", then $XDG_RUNTIME_DIR/starling/api.sock)"
	adminSocketHelp = "`path` of the sidecar's admin socket (default: $" + envAdminSocket + ", then admin.sock in the directory of the other socket)"
)

// SocketFlag adds the flag --socket, which is empty by default.
func SocketFlag(c *cobra.Command) *string { return c.Flags().String("socket", "", socketHelp) }

// socketFlag adds the flag --socket. The result connects to the sidecar.
func socketFlag(c *cobra.Command) func() (API, error) {
	socket := SocketFlag(c)
	return func() (API, error) { return Find(c.Context(), *socket) }
}

// Find connects to the sidecar. If socket is empty, it searches for it.
func Find(ctx context.Context, socket string) (API, error) {
	found, err := client.FindSocket(ctx, socket)
	if err != nil {
		return API{}, term.Exit{Code: term.NoAgent, Err: err}
	}
	return Connect(found), nil
}

// adminFlags adds flags for the sockets to a command and its subcommands. The result connects to the admin socket.
func adminFlags(c *cobra.Command) func(context.Context) (starlingv1connect.AdminServiceClient, error) {
	socket := c.PersistentFlags().String("socket", "", socketHelp)
	admin := c.PersistentFlags().String("admin-socket", "", adminSocketHelp)
	return func(ctx context.Context) (starlingv1connect.AdminServiceClient, error) {
		return findAdmin(ctx, *admin, *socket)
	}
}

// findAdmin connects to the admin socket. If admin is empty, it searches for the socket.
func findAdmin(ctx context.Context, admin, socket string) (starlingv1connect.AdminServiceClient, error) {
	path, err := findAdminSocket(ctx, admin, socket)
	if err != nil {
		return nil, err
	}
	return ConnectAdmin(path), nil
}

func findAdminSocket(ctx context.Context, admin, socket string) (string, error) {
	admin = cmp.Or(admin, os.Getenv(envAdminSocket))
	if admin == "" {
		sidecar, err := Find(ctx, socket)
		if err != nil {
			return "", err
		}
		admin = filepath.Join(filepath.Dir(sidecar.Socket), "admin.sock")
	}
	_, err := client.FindSocket(ctx, admin)
	switch {
	case errors.Is(err, fs.ErrPermission):
		err = fmt.Errorf("admin socket %s: permission denied; run the command as the user of the sidecar or as root", admin)
	case err != nil:
		err = fmt.Errorf("admin socket %s: no sidecar accepts connections there; specify the path with --admin-socket or $%s", admin, envAdminSocket)
	default:
		return admin, nil
	}
	return "", term.Exit{Code: term.NoAgent, Err: err}
}

// Ask lets a command send one request. It prints the response with show, or as JSON.
func Ask[M proto.Message](c *cobra.Command, send func(ctx context.Context, sidecar API, args []string) (M, error), show func(io.Writer, M)) *cobra.Command {
	connect, output := socketFlag(c), term.OutputFlag(c)
	c.RunE = func(c *cobra.Command, args []string) error {
		sidecar, err := connect()
		if err != nil {
			return err
		}
		response, err := send(c.Context(), sidecar, args)
		switch {
		case err != nil:
			return err
		case *output == "json":
			return cmp.Or(WriteJSON(c.OutOrStdout(), response, false), incomplete(response))
		}
		show(c.OutOrStdout(), response)
		return incomplete(response)
	}
	return c
}

// WriteJSON prints a message in the JSON that the API returns. The kind of the output is the name of the message. A stream has one
// line for each message. The message must not be used afterwards.
func WriteJSON(w io.Writer, m proto.Message, stream bool) error {
	text, err := api.MarshalJSON(m)
	if err != nil {
		return fmt.Errorf("encode the response: %w", err)
	}
	kind := string(m.ProtoReflect().Descriptor().Name())
	if stream {
		return term.WriteJSONLine(w, kind, json.RawMessage(text))
	}
	return term.WriteJSON(w, kind, json.RawMessage(text))
}
