// Package figures measures how fast and at what cost the protocols work, and compares the results with those of the papers. It
// contains only a test. The time is simulated, so the figures are the same on every machine. The test fails if a figure is
// worse than in overlay/internal/sim/testdata/report.golden.
package figures
