package browser

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/starlingmesh/starling/cmd/starling/localcluster"
	"github.com/starlingmesh/starling/rpc/client"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

// slowCrowd is a cluster whose members reply only when the test allows it.
type slowCrowd struct {
	*crowd

	mayReply chan struct{}
}

func (c slowCrowd) Ask(ctx context.Context) (*starlingv1.MulticallResponse, error) {
	select {
	case <-c.mayReply:
	case <-ctx.Done():
	}
	return c.crowd.Ask(ctx)
}

func TestTheBannerClaimsNothingBeforeTheMembersHaveReplied(t *testing.T) {
	c := slowCrowd{&crowd{size: 1}, make(chan struct{})}
	_, url := servePage(t, c)

	b := visit(t, url)

	b.shows("#headline", "Asking the members")
	said := b.eval(`document.title + document.querySelector('#health').className`)
	if strings.Contains(said, "healthy") || strings.Contains(said, "good") {
		t.Errorf("the title and the banner's class are %q", said)
	}
	close(c.mayReply)
	b.shows("#headline", "The cluster is healthy")
}

// watchClaims collects passed checks that are untrue: a ping of no member, or replies of all despite a silent member.
const watchClaims = `(window.claims = new Set(), new MutationObserver(() => {
  const isSuspect = document.querySelector('#members-count').textContent.includes('suspect');
  [...document.querySelectorAll('#checks li')].map((e) => e.textContent)
    .filter((text) => text.includes('0 of 0') || (isSuspect && /members respond|Every sidecar replies/i.test(text)))
    .forEach((text) => window.claims.add(text));
}).observe(document.body, { subtree: true, childList: true, characterData: true }))`

func TestNoPassedCheckContradictsTheMembers(t *testing.T) {
	w, b := visitCluster(t, localcluster.Options{Nodes: 3})
	b.eval(watchClaims)
	b.wait(`document.querySelector('#checks').textContent.includes('3 of 3 replied')`)
	w.Meet(w.Node(1), w.Node(3))

	w.Node(3).Pause()
	b.shows("#problems", "node-3 is down")
	w.Node(3).Resume()

	if claims := b.eval(`[...window.claims].join('\n')`); claims != "" {
		t.Errorf("the banner said:\n%s", claims)
	}
}

func TestANoteIsNoProblemAndTheTitleAgreesWithTheHeadline(t *testing.T) {
	w, b := visitCluster(t, localcluster.Options{Nodes: 2})
	// want waits for a headline, and for the title and the color that belong to it.
	want := func(headline, title, class string) {
		t.Helper()
		b.wait(fmt.Sprintf(`document.querySelector('#headline').innerText.includes(%q) &&
			document.title.startsWith(%q) && document.querySelector('#health').className === %q`, headline, title, class))
	}
	want("The cluster is healthy", "healthy", "good")

	job, err := client.Dial(t.Context(), client.Options{Socket: w.Node(2).Socket()})
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(job.Handle(t.Context(), "job.run", fail), job.Close()); err != nil {
		t.Fatal(err)
	}
	b.shows("#problems .note", "job.run")
	want("an application has disconnected", "application disconnected", "good")

	mustRun(t, w, w.Node(1), "drain")
	want("The cluster has 1 problem", "1 problem", "bad")
}

func TestAStoppedSidecarHasARemedy(t *testing.T) {
	w, b := visitCluster(t, localcluster.Options{Nodes: 3})
	w.Meet(w.Node(1), w.Node(3))

	w.Node(3).Stop()

	b.shows("#problems strong", "no answer from node-3")
	b.shows("#problems li p:nth-of-type(2) code", "starling ")
	b.wantNoBackticks()
	b.picture("stopped")
}

func (b *tab) wantNoBackticks() {
	b.t.Helper()
	if text := b.eval(`document.body.textContent`); strings.Contains(text, "`") {
		b.t.Errorf("the page shows a backtick:\n%s", text)
	}
}
