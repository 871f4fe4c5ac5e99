package main

import (
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

var (
	link    = regexp.MustCompile(`\[([^\]]*)\]\(([^)\s]+)\)`)
	heading = regexp.MustCompile(`(?m)^#+ +(.+)$`)
	fenced  = regexp.MustCompile("(?ms)^```.*?^```")
	notSlug = regexp.MustCompile(`[^\p{L}\p{N}_ -]`)
)

// TestLinksOfPages follows every link from a Markdown page to a file of the repository. The file must exist, and so must the
// heading after a "#". A link with the name of a test must lead to that test.
func TestLinksOfPages(t *testing.T) {
	sectionsOf := map[string]map[string]string{}
	eachPage(t, func(path, page string) {
		for _, found := range link.FindAllStringSubmatch(fenced.ReplaceAllString(page, ""), -1) {
			text, target := strings.Trim(found[1], "`"), found[2]
			if strings.Contains(target, ":") { // another site
				continue
			}
			file, anchor, _ := strings.Cut(target, "#")
			if why := broken(filepath.Join(filepath.Dir(path), file), path, text, anchor, sectionsOf); why != "" {
				t.Errorf("%s: link to %s: %s", path, target, why)
			}
		}
	})
}

// broken returns what is wrong with a link, or nothing. A link without a file leads to the page itself. sectionsOf keeps the sections
// of each file for the next link.
func broken(file, page, text, anchor string, sectionsOf map[string]map[string]string) string {
	if info, err := os.Stat(file); err != nil {
		return "there is no such file"
	} else if info.IsDir() && anchor == "" {
		return ""
	} else if info.IsDir() {
		file = page
	}
	content, err := os.ReadFile(file)
	switch {
	case err != nil:
		return err.Error()
	case strings.HasPrefix(text, "Test") && !strings.Contains(string(content), "func "+text+"("):
		return "there is no test " + text
	case anchor == "" || filepath.Ext(file) != ".md":
		return ""
	}
	if sectionsOf[file] == nil {
		sectionsOf[file] = sections(string(content))
	}
	// An explicit anchor keeps one of printedLinks working after its heading has moved.
	if sectionsOf[file][anchor] == "" && !strings.Contains(string(content), `<a id="`+anchor+`">`) {
		return "there is no such heading"
	}
	return ""
}

// sections returns, by anchor, the text from each heading up to the next one, without fenced blocks. Of equal headings, the first counts.
func sections(page string) map[string]string {
	page = fenced.ReplaceAllString(page, "")
	all, end := map[string]string{}, len(page)
	for _, h := range slices.Backward(heading.FindAllStringSubmatchIndex(page, -1)) {
		title := link.ReplaceAllString(page[h[2]:h[3]], "$1")
		anchor := strings.ReplaceAll(notSlug.ReplaceAllString(strings.ToLower(title), ""), " ", "-")
		all[anchor], end = page[h[0]:end], h[0]
	}
	return all
}

const runbooks = "docs/troubleshooting.md"

// TestEveryAlertHasARunbook follows the runbook_url of each alert. It must lead to a section that names the alert.
func TestEveryAlertHasARunbook(t *testing.T) {
	alerts, err := os.ReadFile("../../charts/starling/files/alerts.yaml")
	if err != nil {
		t.Fatal(err)
	}
	page, err := os.ReadFile("../../" + runbooks)
	if err != nil {
		t.Fatal(err)
	}
	list := regexp.MustCompile(`(?ms)^ +- alert: (\w+)$(.*?)(?:^$|\z)`).FindAllStringSubmatch(string(alerts), -1)
	if len(list) != strings.Count(string(alerts), "alert: ") || len(list) == 0 {
		t.Errorf("found %d alerts; separate them by empty lines", len(list))
	}
	byAnchor := sections(string(page))
	for _, alert := range list {
		_, anchor, _ := strings.Cut(alert[2], "runbook_url: https://github.com/starlingmesh/starling/blob/main/"+runbooks+"#")
		if !strings.Contains(byAnchor[strings.TrimSpace(anchor)], "**Alert:** `"+alert[1]+"`") {
			t.Errorf("the runbook_url of %s does not lead to its section in %s", alert[1], runbooks)
		}
	}
}

// printedLinks are the pages and sections that a release names in its messages, alerts, chart values or API comments.
// Installed copies cannot be changed, so never remove one.
var printedLinks = []string{
	"docs/concepts.md#life-cycle-of-a-node",
	"docs/getting-started.md",
	"docs/operations.md",
	"docs/operations.md#readiness",
	"docs/reference/chart.md",
	"docs/reference/configuration.md",
	"docs/reference/guarantees.md#life-cycle-of-a-node",
	"docs/strategies/kubernetes.md",
	"docs/troubleshooting.md#a-certificate-expires",
	"docs/troubleshooting.md#a-discovery-source-fails",
	"docs/troubleshooting.md#a-fault-is-active",
	"docs/troubleshooting.md#a-node-has-too-little-cpu-time",
	"docs/troubleshooting.md#a-node-is-down",
	"docs/troubleshooting.md#a-node-is-not-ready-or-stays-alone",
	"docs/troubleshooting.md#a-node-rejects-new-calls",
	"docs/troubleshooting.md#a-sidecar-needs-too-much-memory",
	"docs/troubleshooting.md#calls-fail",
	"docs/troubleshooting.md#nodes-report-a-problem",
	"docs/troubleshooting.md#nodes-run-different-versions",
	"docs/troubleshooting.md#nodes-see-different-members",
	"docs/troubleshooting.md#subscribers-miss-messages",
	"docs/upgrade.md",
}

// TestPrintedLinksKeepWorking follows printedLinks, and wants each link that the next release prints among them.
func TestPrintedLinksKeepWorking(t *testing.T) {
	sectionsOf := map[string]map[string]string{}
	for _, target := range printedLinks {
		file, anchor, _ := strings.Cut(target, "#")
		if why := broken("../../"+file, "", "", anchor, sectionsOf); why != "" {
			t.Errorf("a release prints %s: %s", target, why)
		}
	}
	grep := exec.CommandContext(t.Context(), "grep", "-rIohE", "--exclude=*.md", "--exclude=*_test.go",
		`docs/[a-z/-]+\.md(#[a-z0-9-]+)?`,
		"charts/starling", "cmd/starling", "clients/node/src", "clients/python/src", "rpc", "node/config/comments.go")
	grep.Dir = "../.."
	found, err := grep.Output()
	if err != nil {
		t.Fatal(err)
	}
	for target := range strings.FieldsSeq(string(found)) {
		if !slices.Contains(printedLinks, target) {
			t.Errorf("add %s to printedLinks", target)
		}
	}
}

// TestCommandsInTheTextExist checks the commands and flags that the pages and the alerts mention. TestDocs runs those in console blocks.
func TestCommandsInTheTextExist(t *testing.T) {
	mentioned := regexp.MustCompile("`starling ([a-z][^`]*[^` ])`")
	check := func(path, text string) {
		for _, found := range mentioned.FindAllStringSubmatch(fenced.ReplaceAllString(text, ""), -1) {
			root := newRoot(new(bool))
			root.InitDefaultHelpCmd()
			root.InitDefaultCompletionCmd()
			c, rest, err := root.Find(strings.Fields(found[1]))
			if err == nil {
				err = c.ParseFlags(rest)
			}
			if err != nil && strings.Contains(err.Error(), "unknown") {
				t.Errorf("%s: starling %s: %v", path, found[1], err)
			}
		}
	}
	eachPage(t, check)
	alerts, err := os.ReadFile("../../charts/starling/files/alerts.yaml")
	if err != nil {
		t.Fatal(err)
	}
	check("alerts.yaml", string(alerts))
}

// TestTheIndexLeadsToEveryPage wants a link to each page below docs, in docs/README.md or in the README.md next to the page.
// CONTRIBUTING.md is the index of docs/contributing.
func TestTheIndexLeadsToEveryPage(t *testing.T) {
	docs := filepath.Join("..", "..", "docs")
	top := filepath.Join(docs, "README.md")
	linked := map[string]bool{top: true}
	indexes, err := filepath.Glob(filepath.Join(docs, "*", "README.md"))
	if err != nil {
		t.Fatal(err)
	}
	for _, index := range append(indexes, top, filepath.Join(docs, "..", "CONTRIBUTING.md")) {
		page, err := os.ReadFile(index)
		if err != nil {
			t.Fatal(err)
		}
		for _, found := range link.FindAllStringSubmatch(string(page), -1) {
			linked[filepath.Join(filepath.Dir(index), found[2])] = true
		}
	}
	err = filepath.WalkDir(docs, func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() || filepath.Ext(path) != ".md" {
			return err
		}
		if !linked[path] {
			t.Errorf("no link to %s in docs/README.md, CONTRIBUTING.md or the README.md next to it", path)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}
