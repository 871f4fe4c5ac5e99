package instances

import (
	"strings"
	"testing"
)

func TestTheNameOfAPodShowsItsWorkload(t *testing.T) {
	long := strings.Repeat("a", 52)
	for name, want := range map[string]workload{
		"cart-7d9f8b6c54-x2k4q":  {deployment, "cart", ""},
		"cart-db-x2k4q":          {daemonSet, "cart-db", ""},
		"cart-7d9f8b6c544-x2k4q": {daemonSet, "cart-7d9f8b6c544", ""},
		"cart-12":                {statefulSet, "cart", ""},
		long + "-7d9f8x2k4q":     {deployment, long, ""},
		"cart12":                 {},
		"-1":                     {},
	} {
		expect(t, name, workloadOf(name, ""), want)
	}
}

func TestASimilarNameDoesNotBelongToAWorkload(t *testing.T) {
	long, longest := strings.Repeat("a", 52), strings.Repeat("a", prefixMax)
	for _, c := range []struct{ name, workload string }{
		{"12", "cart"},
		{"cart-admin", "cart"},
		{"cart-1x", "cart"},
		{"web-1.shop", "cart"},
		{"cart-x2k4q", "cart-db"},
		{"7d9f8b6c54-x2k4q", "cart"},
		{"cart-7d9f8x2k4q", "cart"},
		{"cart-7d9f8b6c544-x2k4q", "cart"},
		{"cart-7d9f8b6c54-x2k4q", "ds/cart"},
		{long + "-7d9f8x2k4q", "ds/" + long},
		{long + "-adminx2k4q", long},
		{longest + "x2k4q", "sts/" + longest},
	} {
		i := &Instance{Name: c.name, Member: alive(2, c.name)}
		expect(t, c.name+" in "+c.workload, i.belongsTo(c.workload), false)
	}
}

func TestAMemberOnAListOfAddressesBelongsToTheWorkloadOfItsName(t *testing.T) {
	i := tableWith(records{address(2)}, alive(2, "deploy-0")).Named("deploy-0")

	expect(t, "even if that reads like a kind", i.belongsTo("deploy"), true)
}
