package instances

import (
	"cmp"
	"strings"
	"testing"
	"time"

	"github.com/starlingmesh/starling/overlay/protocol"
)

func TestAFailureNamesTheRemedyThatFits(t *testing.T) {
	absent := func(awayFor time.Duration) Failure {
		return Failure{Verdict: "no_handler", AwayFor: awayFor, Condition: protocol.Condition{App: protocol.AppGone}}
	}
	runs := protocol.Condition{App: protocol.AppRuns}
	forget := RemedyAbsent([]string{"a-1"}, false)
	for _, c := range []struct {
		instance string
		failure  Failure
		want     []string
	}{
		{"listed", absent(time.Second), []string{remedyWait, RemedyDrain}},
		{"notReady", absent(time.Second), []string{remedyStart, RemedyDrain}},
		{"listed", absent(time.Hour), []string{RemedyDrain}},
		{"withdrawn", absent(time.Second), []string{remedyExcuse, RemedyDrain}},
		{"listed", Failure{Verdict: "no_handler", Code: "never_served", Condition: runs}, []string{remedySelect}},
		{"listed", Failure{Verdict: "no_handler", Code: "never_served", Condition: runs, Method: "typo"}, nil},
		{"listed", Failure{Verdict: "timed_out"}, nil},
		{"listed down", Failure{Verdict: "down"}, []string{remedyUnlist}},
		{"unlisted down", Failure{Verdict: "down"}, []string{forget}},
		{"notReady longDown", Failure{Verdict: "down"}, []string{forget}},
	} {
		f, table := c.failure, tableWith(nil, alive(2, "a-2", "m"))
		f.Method = cmp.Or(f.Method, "m")
		f.Before = build(c.instance)
		f.Before.Name = "a-1"
		f.After = f.Before
		if f.After.Record != nil {
			table.List = &List{Records: []Record{*f.After.Record}, OnlyContacts: f.After.Record.Pod == ""}
		}
		expect(t, c.instance+" "+f.Verdict, table.Judge(now, RequireMembers, f, table).Remedy, strings.Join(c.want, "; "))
	}
}

func TestAKilledContainerIsNotOfferedAnExcuse(t *testing.T) {
	f, table := Failure{Verdict: "down", Before: build("withdrawn down")}, tableWith(nil, alive(2, "a-2", "m"))
	f.After = f.Before
	table.IsCutOff = true

	got := table.Judge(now, RequireMembers, f, table).Remedy

	expect(t, "the remedy", got, RemedyAbsent([]string{f.After.Name}, true))
}

func TestOnlyACallThatRequiresServingIsToldOfThePort(t *testing.T) {
	f, table := Failure{Verdict: "no_handler", AwayFor: time.Second, Before: build("listed")}, tableWith(nil)
	f.After = f.Before
	for r, want := range map[Require]bool{RequireMembers: false, RequireAll: false, RequireServing: true} {
		got := table.Judge(now, r, f, table).Remedy
		expect(t, got, strings.Contains(got, "application.port"), want)
	}
}

func TestTheProblemHasTheRemedyForEachKindOfName(t *testing.T) {
	const start = " (stopped or cut off); if it should run, start its sidecar or repair its network; " +
		"if it is gone for good, "
	mixed := LeftOut{Instances: []string{"a b", "c", "d:7827"}, Addressless: []string{"e:7827"}}
	many := LeftOut{Instances: strings.Split("abcdefghijklmnopqr", "")}
	shown := "a b c d e f g h i j k l m n o p"

	expect(t, "members and an entry", mixed.Problem(&List{ForgetAfter: time.Minute}, false),
		"no answer from a b c d:7827"+start+"run `starling forget 'a b' c` and remove d:7827 from the list")
	expect(t, "many, without a majority", many.Problem(&List{ForgetAfter: time.Minute}, true),
		"no answer from "+shown+" and 2 more, which `starling members` lists"+start+
			"run `starling forget --force "+shown+"`")
	expect(t, "without forget_after", strings.HasSuffix(many.Problem(&List{}, true), remedyFleet), true)
	expect(t, "only an SRV target", LeftOut{Addressless: mixed.Addressless}.Problem(&List{}, false), "")
}
