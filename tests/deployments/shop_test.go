//go:build linux

package deployments

import (
	"fmt"
	"testing"
)

type price struct{ Cents, Discount int }

// allShow returns an error unless each of many requests, which reach different workers, gets a price.
func allShow(shops []*instance, want price) error {
	for _, shop := range shops {
		for range 4 * workers {
			var got price
			if err := shop.request("GET /prices/tea", &got); err != nil {
				return err
			}
			if got != want {
				return fmt.Errorf("%s shows %+v, want %+v", shop.name, got, want)
			}
		}
	}
	return nil
}

func TestTheShopForComposeDoesWhatItsReadmeSays(t *testing.T) {
	w := newWorld(t)
	p := onCompose(w, unchanged)
	shops := p.instances
	for _, shop := range shops {
		eventually(t, func() error { return shop.request("GET /health", nil) })
	}
	countsUsers := func(want uint64) func() error {
		return func() error {
			var got total
			if err := shops[0].request("GET /users", &got); err != nil || got != (total{want, true}) {
				return fmt.Errorf("the total is %+v, want all %d users: %w", got, want, err)
			}
			return nil
		}
	}
	must(t, shops[0].run("starling await 3 --serving config.reload --timeout 3m"))

	// The entries live for longer than the test may wait, so only an invalidation can change them.
	for _, cents := range []int{450, 460} {
		must(t, shops[0].request(fmt.Sprint("PUT /prices/tea?cents=", cents), nil))
		eventually(t, func() error { return allShow(shops, price{cents, 0}) })
	}

	must(t, shops[1].request("PUT /users/ada", nil))
	must(t, shops[2].request("PUT /users/bob", nil))
	eventually(t, countsUsers(2))

	must(t, w.setDiscount(10))
	must(t, shops[0].run(p.reload+" --timeout 3m"))
	must(t, allShow(shops, price{460, 10}))

	// The users of the replaced instance are gone.
	p.replace(shops[2], newBalancer(shops))
	eventually(t, countsUsers(1))
	must(t, allShow(shops, price{460, 10}))
	must(t, shops[2].run("starling check --wait 3m"))
}
