package main

import (
	"fmt"
	"slices"
	"strconv"
	"time"
)

// The nodes are in three regions in turn. The first region is the closest to the others, and has the central server.
const regionCount = 3

// regionRoundTrips has the round trips between the regions in milliseconds.
var regionRoundTrips = [regionCount][regionCount]int{{0, 30, 130}, {30, 0, 150}, {130, 150, 0}}

// oneWay returns the delay of an IPv4 packet. The last byte of an address is the number of its node, counted from 1.
func (n network) oneWay(packet []byte) time.Duration {
	const sourceEnd, destinationEnd = 15, 19
	if !n.hasRegions {
		return n.roundTrip / 2
	}
	from := (packet[sourceEnd] - 1) % regionCount
	to := (packet[destinationEnd] - 1) % regionCount
	return time.Duration(regionRoundTrips[from][to]) * time.Millisecond / 2
}

// firstRegionUser is the user ID of the processes in the first region. Programs do not choose the source addresses of
// their connections, so each region has a user, and a route gives that user an address in the region.
const firstRegionUser = 60_100

// regionRoutes returns the commands that add those routes.
func regionRoutes() (commands []string) {
	for region := range regionCount {
		user := firstRegionUser + region
		commands = append(commands,
			fmt.Sprintf("ip route add 127.0.0.0/8 dev delay src 127.0.0.%d table %d", region+1, user),
			fmt.Sprintf("ip rule add pref 0 iif lo uidrange %[1]d-%[1]d lookup %[1]d", user))
	}
	return commands
}

// onNode returns a command that runs in the region of a node. It can still use the files of the lab.
func (n network) onNode(node int, command ...string) []string {
	if !n.hasRegions {
		return command
	}
	user := strconv.Itoa(firstRegionUser + node%regionCount)
	return append([]string{
		"setpriv", "--reuid", user, "--inh-caps", "+dac_override", "--ambient-caps", "+dac_override", "--pdeathsig", "keep",
	}, command...)
}

// fromEachRegion repeats a measurement with a sender in each region. Its figure is their mean.
func fromEachRegion(m measurement) measurement {
	return func(c *cluster, during time.Duration) (sum sample, _ error) {
		apps := c.apps
		defer func() { c.apps = apps }()
		for region := range regionCount {
			c.apps = slices.Concat(apps[region:], apps[:region])
			s, err := m(c, during)
			if err != nil {
				return sum, err
			}
			sum.figure += s.figure / regionCount
			sum.operations += s.operations
			sum.lost += s.lost
		}
		return sum, nil
	}
}

// untilConnected returns a warm-up in which a sender can open its connections across an ocean, a few at a time.
func untilConnected(m measurement) measurement {
	return func(c *cluster, _ time.Duration) (sample, error) { return m(c, 2*time.Second) }
}
