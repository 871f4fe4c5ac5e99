// Package file reads addresses from a file: a plain list, or the format of Prometheus file_sd in JSON or YAML. If the file cannot
// be read or contains an error, the addresses found before are kept.
//
// The file is opened by its name for each query, so that the replacement of the file or of a symbolic link is noticed.
package file

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"time"

	"github.com/starlingmesh/starling/discovery"
	"github.com/starlingmesh/starling/discovery/targets"
	"github.com/starlingmesh/starling/internal/base/disk"
	"github.com/starlingmesh/starling/internal/base/userfile"
)

// Config contains the options of the source.
type Config struct {
	// Path of the file. It does not have to exist when the sidecar starts.
	Path string `yaml:"path" eg:"/etc/starling/contacts"`
	// Format of the file. list: addresses separated by spaces or line breaks. json and yaml: a list of addresses, or Prometheus
	// file_sd. auto selects the format by the file name extension (.json, .yaml or .yml), otherwise by the content.
	Format string `yaml:"format" oneof:"auto,json,yaml,list"`
	// Port for addresses in the file that have none.
	Port int `yaml:"port" range:"1..65535"`
	// Interval at which the file is read again.
	Refresh time.Duration `yaml:"refresh" range:"100ms..1h"`
	// Whether the file lists all nodes. If true, an address that is deleted from the file is removed. Set it to false if the
	// file lists only some nodes to start with.
	Complete bool `yaml:"complete"`
}

// Default returns the defaults. Path has none.
func Default() Config {
	return Config{Format: targets.Auto, Port: discovery.DefaultPort, Refresh: 5 * time.Second, Complete: true}
}

// Validate implements [discovery.Options].
func (c Config) Validate() error {
	if c.Path == "" {
		return errors.New("path: required")
	}
	return nil
}

// Source implements [discovery.Options].
func (c Config) Source(discovery.Sidecar) (discovery.Source, error) {
	f, err := New(c, nil)
	if err != nil {
		return discovery.Source{}, err
	}
	return discovery.Source{Strategy: f, SelfOptional: !c.Complete, Refresh: f.Refresh, Describe: f.Describe}, nil
}

// File is the strategy.
type File struct {
	*discovery.Poll

	cfg    Config
	names  *discovery.Names
	reader disk.Reader[[]discovery.Entry]
	list   lister
}

// lister reads the file. Tests replace it; a field with a function would make File incomparable.
type lister interface {
	read() ([]discovery.Entry, error)
}

// New returns the strategy. lookup resolves host names in the file; if it is nil, the resolver of the operating system is used.
func New(cfg Config, lookup discovery.Lookup) (*File, error) {
	if err := cfg.Validate(); err != nil {
		return nil, fmt.Errorf("file: %w", err)
	}
	f := &File{cfg: cfg, names: discovery.NewNames(lookup), list: cfg}
	f.Poll = discovery.NewPoll(cfg.Refresh, cfg.Refresh, cfg.Refresh, f.query)
	return f, nil
}

// Describe returns the settings of the source and the permissions that it needs.
func (f *File) Describe() discovery.Description {
	return discovery.Description{
		Config: map[string]string{"path": f.cfg.Path, "format": f.cfg.Format, "refresh": f.cfg.Refresh.String()},
		Rights: []string{"read " + f.cfg.Path},
	}
}

func (f *File) query(ctx context.Context) discovery.Round {
	entries, err := f.reader.Read(ctx, f.cfg.Path, disk.FailAfter, f.list.read)
	if err != nil {
		return discovery.Round{Err: err}
	}
	return f.names.Round(ctx, entries, f.cfg.Complete)
}

func (c Config) read() ([]discovery.Entry, error) {
	data, err := userfile.Read(c.Path, userfile.ListMax)
	if err != nil {
		return nil, err
	}
	format := c.Format
	if named := targets.FormatOf(c.Path); format == targets.Auto && named != targets.List {
		format = named
	}
	return targets.Parse(c.Path, format, c.Port, data)
}

// CheckFiles reads the list, and returns its error. A missing file is no error, because it can appear later.
func (c Config) CheckFiles() error {
	if _, err := c.read(); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}
