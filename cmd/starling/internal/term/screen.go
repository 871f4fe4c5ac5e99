package term

import (
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	terminal "golang.org/x/term"
)

// Control sequences of xterm, which all common terminals understand.
const (
	enterScreen = "\x1b[?1049h\x1b[?25l\x1b[?7l" // the alternate screen, without a cursor and without line breaks
	leaveScreen = "\x1b[?7h\x1b[?25h\x1b[?1049l"
	toTop       = "\x1b[H"
	clearLine   = "\x1b[K"
	clearBelow  = "\x1b[J"
)

// Raw is a terminal that passes on each key, also Ctrl-C.
type Raw struct {
	In, Out *os.File
	before  *terminal.State
}

// OpenRaw changes the mode of the terminal. The caller must call Close on every way out. The result is nil if the input
// or the output is not a terminal that can do this.
func OpenRaw(in io.Reader, out io.Writer) (*Raw, error) {
	r := &Raw{}
	r.In, _ = in.(*os.File)
	r.Out, _ = Unchecked(out).(*os.File)
	if r.In == nil || !terminal.IsTerminal(int(r.In.Fd())) || !IsTerminal(out) || os.Getenv("TERM") == "dumb" {
		return nil, nil
	}
	var err error
	if r.before, err = terminal.MakeRaw(int(r.In.Fd())); err != nil {
		return nil, fmt.Errorf("prepare the terminal: %w", err)
	}
	return r, nil
}

// Close restores the terminal.
func (r *Raw) Close() error { return terminal.Restore(int(r.In.Fd()), r.before) }

// Size returns the number of columns and lines.
func (r *Raw) Size() (width, height int) {
	width, height, err := terminal.GetSize(int(r.Out.Fd()))
	if err != nil || width <= 0 || height <= 0 {
		return 80, 24
	}
	return width, height
}

// A Screen is a terminal whose whole content a command updates in place.
type Screen struct{ *Raw }

// OpenScreen is like OpenRaw, and also takes over the content of the terminal.
func OpenScreen(in io.Reader, out io.Writer) (*Screen, error) {
	raw, err := OpenRaw(in, out)
	if raw == nil {
		return nil, err
	}
	s := &Screen{raw}
	if _, err := s.Out.WriteString(enterScreen); err != nil {
		return nil, errors.Join(fmt.Errorf("write to the terminal: %w", err), s.Close())
	}
	return s, nil
}

// Close restores the terminal.
func (s *Screen) Close() error {
	_, err := s.Out.WriteString(leaveScreen)
	return errors.Join(err, s.Raw.Close())
}

// Draw replaces the content of the screen.
func (s *Screen) Draw(lines []string) error {
	if _, err := s.Out.WriteString(toTop + strings.Join(lines, clearLine+"\r\n") + clearLine + clearBelow); err != nil {
		return fmt.Errorf("write to the terminal: %w", err)
	}
	return nil
}

// Keys returns a channel that receives what is typed: a character, or the control sequence of a key such as "\x1b[A". Ctrl-C is "\x03". The
// channel is closed when the terminal is. It is read until the process ends.
func (s *Screen) Keys() <-chan string {
	keys := make(chan string)
	go func() {
		defer close(keys)
		buffer := make([]byte, 64)
		for {
			n, err := s.In.Read(buffer)
			if err != nil {
				return
			}
			typed := string(buffer[:n])
			if strings.HasPrefix(typed, "\x1b") {
				keys <- typed
				continue
			}
			for _, key := range typed {
				keys <- string(key)
			}
		}
	}()
	return keys
}
