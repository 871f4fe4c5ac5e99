package local

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"syscall"
	"time"
)

// pathMax is the maximum length of the path of a socket: the size of sun_path without the final zero (unix(7)). It is 107 on Linux
// and 103 on macOS.
const pathMax = len(syscall.RawSockaddrUnix{}.Path) - 1

// Socket describes a unix socket and the users that may connect to it.
type Socket struct {
	// Path is the path of the socket, at most 107 bytes. Its directory is created if it does not exist.
	Path string
	// Mode has the permissions of the socket. 0 means 0666: every user that can enter the directory can connect.
	Mode fs.FileMode
	// GID is the group of the socket. nil means the group of the sidecar.
	GID *int
	// AllowedUIDs and AllowedGIDs are the users and primary groups that may use the API. If both are empty, all may. The user of the
	// sidecar always may.
	AllowedUIDs, AllowedGIDs []uint32
	// RulesByUser is true if access rules depend on the user of a connection.
	RulesByUser bool

	owner *uint32 // the only other user that the permissions admit, instead of Mode; see withoutPeers
}

// socketFile is a listener that removes its socket when it is closed.
type socketFile struct {
	*net.UnixListener
	path string
	self fs.FileInfo
}

// Close stops listening. It removes the socket, unless another process has replaced it.
func (f *socketFile) Close() error {
	if now, err := os.Lstat(f.path); err == nil && os.SameFile(now, f.self) {
		_ = os.Remove(f.path) // if this fails, the next start removes it
	}
	return f.UnixListener.Close()
}

// listen creates the socket. First it uses a temporary name, sets the permissions and the group, and then links the socket to its real
// name, which fails if that exists. Therefore other processes never see a socket with wrong permissions, and no file is replaced.
func listen(ctx context.Context, s *Socket) (*socketFile, error) {
	if err := checkPath(s.Path); err != nil {
		return nil, err
	}
	if err := makeDir(s); err != nil {
		return nil, err
	}
	var suffix [2]byte
	_, _ = rand.Read(suffix[:]) // never fails
	temp := filepath.Join(filepath.Dir(s.Path), "."+hex.EncodeToString(suffix[:]))
	if err := checkPath(temp); err != nil {
		return nil, err
	}
	lc := net.ListenConfig{Control: keepPrivate}
	ln, err := lc.Listen(ctx, "unix", temp)
	if err != nil {
		return nil, fmt.Errorf("listen on %s: %w", s.Path, err)
	}
	unixLn, ok := ln.(*net.UnixListener)
	if !ok {
		panic("local: the listener of a unix socket has another type")
	}
	unixLn.SetUnlinkOnClose(false)
	defer func() { _ = os.Remove(temp) }() // it has its real name, or listen failed
	info, err := place(ctx, s, temp, os.Link)
	if err != nil {
		_ = ln.Close() // the first error matters
		return nil, err
	}
	return &socketFile{UnixListener: unixLn, path: s.Path, self: info}, nil
}

// permissions returns the permissions of the socket.
func (s *Socket) permissions() fs.FileMode {
	return cmp.Or(s.Mode, 0o666)
}

// makeDir creates the directory of the socket if it does not exist. All users can enter it, so that only the socket's
// permissions decide, even if they change later. Only the user of the sidecar can list it or create files in it.
func makeDir(s *Socket) error {
	dir := filepath.Dir(s.Path)
	if _, err := os.Stat(dir); !errors.Is(err, fs.ErrNotExist) {
		return err // nil, or why the directory cannot be used
	}
	if err := os.MkdirAll(dir, 0o711); err != nil { //nolint:gosec // others can enter it, but not list it
		return fmt.Errorf("create the directory of the socket: %w", err)
	}
	if err := os.Chmod(dir, 0o711); err != nil { //nolint:gosec // the umask may have removed permissions
		return fmt.Errorf("set the permissions of the directory %s: %w", dir, err)
	}
	return nil
}

// place sets the permissions of the socket temp, and gives it its real name.
func place(ctx context.Context, s *Socket, temp string, link func(from, to string) error) (fs.FileInfo, error) {
	mode := s.permissions()
	if s.owner != nil {
		mode = 0o600
		if err := os.Chown(temp, int(*s.owner), -1); err != nil {
			return nil, fmt.Errorf("api.allowed_uids: change the owner of the socket %s to %d: %w", s.Path, *s.owner, err)
		}
	}
	if s.GID != nil {
		if err := os.Chown(temp, -1, *s.GID); err != nil {
			return nil, fmt.Errorf("change the group of the socket %s to %d: %w", s.Path, *s.GID, err)
		}
	}
	if err := os.Chmod(temp, mode); err != nil {
		return nil, fmt.Errorf("set the mode of the socket %s: %w", s.Path, err)
	}
	// systemd-tmpfiles would delete the socket when it is old, because the kernel knows only its temporary name. It
	// keeps files with the sticky bit. Some systems refuse that bit.
	_ = os.Chmod(temp, mode|fs.ModeSticky)
	for range 3 {
		if err := makeRoom(ctx, s.Path); err != nil {
			return nil, err
		}
		err := link(temp, s.Path)
		if err != nil && !errors.Is(err, fs.ErrExist) {
			// Some file systems cannot link a socket, such as a volume of the host in gVisor. Unlike a link, a rename replaces a socket
			// that another process has created since makeRoom.
			err = os.Rename(temp, s.Path)
		}
		if err == nil {
			return os.Lstat(s.Path)
		}
		if !errors.Is(err, fs.ErrExist) {
			return nil, fmt.Errorf("create the socket %s: %w", s.Path, err)
		}
	}
	return nil, fmt.Errorf("socket %s was created by another process at the same time; check that no other sidecar uses this path", s.Path)
}

func checkPath(path string) error {
	if path == "" {
		return errors.New("the socket path is empty; set api.socket")
	}
	if len(path) > pathMax {
		return fmt.Errorf("socket path %s has %d bytes, but the kernel allows at most %d; use a shorter path", path, len(path), pathMax)
	}
	return nil
}

// makeRoom removes a socket that no process uses any more. It never removes another kind of file.
func makeRoom(ctx context.Context, path string) error {
	info, err := os.Lstat(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("check the socket's path: %w", err)
	}
	if info.Mode().Type() != fs.ModeSocket {
		return fmt.Errorf("%s is %s, not a socket; remove it or configure another path", path, kindOf(info.Mode()))
	}
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	var d net.Dialer
	conn, err := d.DialContext(ctx, "unix", path)
	switch {
	case err == nil:
		defer func() { _ = conn.Close() }() // only to see whether a process listens
		owner := "a running process"
		if u, ok := peerUser(conn); ok {
			owner = fmt.Sprintf("a running process of uid %d", u.UID)
		}
		return fmt.Errorf("socket %s is in use by %s; stop that process or configure another path", path, owner)
	case errors.Is(err, syscall.ECONNREFUSED):
		if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("remove the unused socket %s: %w", path, err)
		}
		return nil
	case errors.Is(err, fs.ErrNotExist):
		return nil
	default:
		return fmt.Errorf("cannot check whether the existing socket %s is in use: %w; configure another path", path, err)
	}
}

func kindOf(m fs.FileMode) string {
	switch {
	case m.IsRegular():
		return "a file"
	case m.IsDir():
		return "a directory"
	case m.Type() == fs.ModeSymlink:
		return "a symbolic link"
	default:
		return "a special file (" + m.Type().String() + ")"
	}
}
