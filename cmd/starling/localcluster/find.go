package localcluster

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/starlingmesh/starling/rpc/client"
)

// publishedFile marks the directory of a cluster that FindPublished can return.
const publishedFile = "published"

// Publish lets other processes of this user find the cluster with FindPublished.
func (f *Cluster) Publish() error {
	if err := os.WriteFile(filepath.Join(f.dir, publishedFile), nil, 0o600); err != nil {
		return fmt.Errorf("mark the directory of the cluster: %w", err)
	}
	return nil
}

// FindPublished returns the socket of a running node in the newest published cluster of this user, or an empty string.
func FindPublished(ctx context.Context) string {
	var socket string
	var newest time.Time
	entries, _ := os.ReadDir(tempRoot()) // without the directory there is no cluster
	for _, e := range entries {
		if !e.IsDir() || !strings.HasPrefix(e.Name(), dirPrefix) {
			continue
		}
		dir := filepath.Join(tempRoot(), e.Name())
		mark, err := os.Lstat(filepath.Join(dir, publishedFile))
		if err != nil || !isOurs(mark) || mark.ModTime().Before(newest) {
			continue
		}
		if running := runningSocket(ctx, dir); running != "" {
			socket, newest = running, mark.ModTime()
		}
	}
	return socket
}

// isOurs reports whether a file belongs to this user. Every user can create a temporary directory.
func isOurs(file os.FileInfo) bool {
	stat, ok := file.Sys().(*syscall.Stat_t)
	return ok && int(stat.Uid) == os.Getuid()
}

// runningSocket returns the first socket in the directory of a cluster that accepts connections, or an empty string.
func runningSocket(ctx context.Context, dir string) string {
	entries, _ := os.ReadDir(dir) // the cluster may have ended
	for _, e := range entries {
		node := Node{Name: e.Name(), dir: dir}
		if socket, err := client.FindSocket(ctx, node.Socket()); err == nil {
			return socket
		}
	}
	return ""
}
