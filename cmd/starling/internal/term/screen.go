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

// A Screen is a terminal whose whole content a command updates in place.
type Screen struct {
	in, out *os.File
	before  *terminal.State
}

// OpenScreen takes over the terminal. The caller must call Close on every way out. The result is nil if the input or the output is not a
// terminal that can do this.
func OpenScreen(in io.Reader, out io.Writer) (*Screen, error) {
	s := &Screen{}
	s.in, _ = in.(*os.File)
	s.out, _ = out.(*os.File)
	if s.in == nil || !terminal.IsTerminal(int(s.in.Fd())) || !IsTerminal(out) || os.Getenv("TERM") == "dumb" {
		return nil, nil
	}
	var err error
	if s.before, err = terminal.MakeRaw(int(s.in.Fd())); err != nil {
		return nil, fmt.Errorf("prepare the terminal: %w", err)
	}
	if _, err := s.out.WriteString(enterScreen); err != nil {
		return nil, errors.Join(fmt.Errorf("write to the terminal: %w", err), s.Close())
	}
	return s, nil
}

// Close restores the terminal.
func (s *Screen) Close() error {
	_, err := s.out.WriteString(leaveScreen)
	return errors.Join(err, terminal.Restore(int(s.in.Fd()), s.before))
}

// Size returns the number of columns and lines.
func (s *Screen) Size() (width, height int) {
	width, height, err := terminal.GetSize(int(s.out.Fd()))
	if err != nil || width <= 0 || height <= 0 {
		return 80, 24
	}
	return width, height
}

// Draw replaces the content of the screen.
func (s *Screen) Draw(lines []string) error {
	if _, err := s.out.WriteString(toTop + strings.Join(lines, clearLine+"\r\n") + clearLine + clearBelow); err != nil {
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
			n, err := s.in.Read(buffer)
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
