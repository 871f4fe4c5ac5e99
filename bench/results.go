package main

import (
	"math"
	"slices"
	"time"
)

// A Result has the figures of one workload with one number of nodes.
type Result struct {
	Workload string `json:"workload"`
	Nodes    int    `json:"nodes"`
	Setting
	Others float64   `json:"others_percent"`   // of the machine's CPU time that was in use before the clusters started
	Series []*Series `json:"series"`           // the first one is compared with the others
	Failed []string  `json:"failed,omitempty"` // the systems that have no result
}

// others returns the series that the first one is compared with.
func (r *Result) others() []*Series { return r.Series[min(1, len(r.Series)):] }

// A Setting describes the machine at the start of a run.
type Setting struct {
	Machine string `json:"machine"`
	Load    string `json:"load_average"`
}

// A Series has the results of one system.
type Series struct {
	System  string    `json:"system"`
	Version string    `json:"version"`
	Values  []float64 `json:"values"`          // by round
	Facts   [][]Fact  `json:"facts,omitempty"` // by round

	// These are sums over the rounds and the nodes.
	Operations int           `json:"operations"`
	Lost       int           `json:"lost"`
	SidecarCPU time.Duration `json:"sidecar_ns"`
	AppCPU     time.Duration `json:"app_ns"`
	BusiestCPU time.Duration `json:"busiest_ns"`           // of the busiest process of each round
	Sent       float64       `json:"sent_bytes,omitempty"` // between Starling's sidecars

	// The largest private memory of a sidecar after the last round, and at any time.
	Memory float64 `json:"memory_mib"`
	Peak   float64 `json:"peak_mib"`
}

// A Fact is a result without a ratio. Its name ends with its unit.
type Fact struct {
	Name  string  `json:"name"`
	Value float64 `json:"value"`
}

// add adds the result of the next round.
func (s *Series) add(v sample, use cpuUse) {
	s.Values = append(s.Values, v.figure)
	if v.facts != nil {
		s.Facts = append(s.Facts, v.facts)
	}
	s.Operations += v.operations
	s.Lost += v.lost
	s.SidecarCPU += use.sidecars
	s.AppCPU += use.apps
	s.BusiestCPU += use.busiest
}

func (s *Series) median() float64 { return quantile(s.Values, 0.5) }

// each returns the microseconds of a time for each operation.
func (s *Series) each(d time.Duration) float64 { return 1e6 * d.Seconds() / float64(s.Operations) }

// cpu returns the microseconds of CPU time that all processes together need for an operation.
func (s *Series) cpu() float64 { return s.each(s.SidecarCPU + s.AppCPU) }

// busiest returns the microseconds of CPU time that the busiest process needs for an operation.
func (s *Series) busiest() float64 { return s.each(s.BusiestCPU) }

// ratioFact is the name of a fact that divides the previous fact by the one before it.
const ratioFact = "their ratio"

// facts returns the median of each fact.
func (s *Series) facts() (medians []Fact) {
	if len(s.Facts) == 0 {
		return nil
	}
	for i, f := range s.Facts[0] {
		var values []float64
		for _, round := range s.Facts {
			values = append(values, round[i].Value)
		}
		medians = append(medians, Fact{f.Name, quantile(values, 0.5)})
		if f.Name == ratioFact {
			medians[i].Value = medians[i-1].Value / medians[i-2].Value
		}
	}
	return medians
}

// A spread has the median and the quartiles of some values.
type spread struct{ low, median, high float64 }

// to returns the ratio to another system. Each round is compared with the same round, so a slow phase of the machine cancels out.
func (s *Series) to(other *Series) spread {
	var ratios []float64
	for round, v := range s.Values {
		ratios = append(ratios, v/other.Values[round])
	}
	return spread{quantile(ratios, 0.25), quantile(ratios, 0.5), quantile(ratios, 0.75)}
}

// isWide reports whether the rounds differ too much for one ratio: by over a quarter, or in which system is faster.
func (s spread) isWide() bool { return s.high > 1.25*s.low || (s.low < 1 && s.high > 1) }

// quantile interpolates between the two nearest values, so the median of two rounds does not prefer one of them.
func quantile(values []float64, q float64) float64 {
	sorted, at := slices.Sorted(slices.Values(values)), q*float64(len(values)-1)
	low, high := sorted[int(at)], sorted[int(math.Ceil(at))]
	if low == high {
		return low
	}
	return low + (high-low)*(at-math.Floor(at))
}
