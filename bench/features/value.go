package features

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"os"
	"time"
)

// A Record is like a row from a database. Dates, UUIDs and numbers with all their digits matter, because the client
// libraries check whether JSON keeps a value exactly.
type Record struct {
	ID       string    `json:"id"`
	Customer string    `json:"customer"`
	Created  time.Time `json:"created"`
	Quantity int       `json:"quantity"`
	Total    float64   `json:"total"`
	Paid     bool      `json:"paid"`
	Labels   []string  `json:"labels"`
}

// A Value is a list of records.
type Value struct {
	Name    string
	Records int
}

// The values. Medium fits into an entry, and Large into the default limit of a NATS server.
var (
	Small  = Value{"small", 1}
	Medium = Value{"50kB", 265}
	Large  = Value{"1MB", 5300}
)

// Versions is the number of different lists that a value has.
const Versions = 2

// Write writes each version to a file, whose name is VersionFile(file, version). All runs get the same records.
func (v Value) Write(file string) error {
	for version := range Versions {
		random := rand.New(rand.NewPCG(uint64(version), 0))
		records := make([]Record, v.Records)
		for i := range records {
			records[i] = newRecord(random)
		}
		text, err := json.Marshal(records)
		if err != nil {
			return err
		}
		if err := os.WriteFile(VersionFile(file, version), text, 0o600); err != nil {
			return err
		}
	}
	return nil
}

// VersionFile returns the path of one version of a value.
func VersionFile(file string, version int) string { return fmt.Sprintf("%s.%d.json", file, version) }

func newRecord(random *rand.Rand) Record {
	const year = 365 * 24 * time.Hour
	id := fmt.Sprintf("%016x%016x", random.Uint64(), random.Uint64())
	age := time.Duration(random.Int64N(int64(year))).Truncate(time.Millisecond)
	return Record{
		ID:       fmt.Sprintf("%s-%s-4%s-a%s-%s", id[:8], id[8:12], id[13:16], id[17:20], id[20:]),
		Customer: fmt.Sprintf("customer %d", random.IntN(100_000)),
		Created:  time.Date(2026, time.January, 1, 0, 0, 0, 0, time.UTC).Add(-age),
		Quantity: 1 + random.IntN(20),
		Total:    float64(random.IntN(100_000)) / 119,
		Paid:     random.IntN(2) == 0,
		Labels:   []string{"web", "gift"},
	}
}
