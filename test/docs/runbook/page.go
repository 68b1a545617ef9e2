package runbook

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"
)

// Page holds the executable parts of a page, in order.
type Page struct {
	Steps []Step
	// Kubectl holds the commands that need a Kubernetes cluster.
	Kubectl []string
}

// Step is either a setup or a block of commands with its checks.
type Step struct {
	Line     int // 1-based line number in the page
	Setup    string
	Commands []Command
	Checks   []string
	// Bystander is set if one of the checks shows that the commands have spared something.
	Bystander bool
}

// Command is a command and its expected output.
type Command struct {
	Line   int
	Text   string
	Output []string
	Exit   int // the expected exit code, or anyExit
}

// anyExit accepts any exit code, for commands whose result depends on the machine.
const anyExit = -1

var comment = regexp.MustCompile(`(?s)^<!--\s*(setup|check|bystander|exit):\s*(.*?)\s*-->$`)

// Parse parses a page. It rejects blocks that have no output or no check.
func Parse(text string) (*Page, error) {
	p := &parser{lines: strings.Split(text, "\n"), page: &Page{}}
	for p.at < len(p.lines) {
		line := p.lines[p.at]
		switch {
		case line == "```console":
			if err := p.block(); err != nil {
				return nil, err
			}
		case strings.HasPrefix(line, "<!--"):
			if err := p.comment(); err != nil {
				return nil, err
			}
		case strings.HasPrefix(line, "```"):
			if err := p.skip(); err != nil {
				return nil, err
			}
		default:
			p.at++
		}
	}
	return p.page, p.requireChecks()
}

type parser struct {
	lines []string
	at    int
	page  *Page
}

func (p *parser) fail(line int, format string, args ...any) error {
	return fmt.Errorf("line %d: %s", line, fmt.Sprintf(format, args...))
}

// skip skips a block that is not a console block. It rejects shell blocks, which would not be executed.
func (p *parser) skip() error {
	start := p.at + 1
	switch language := strings.TrimPrefix(p.lines[p.at], "```"); language {
	case "bash", "sh", "shell", "":
		return p.fail(start, "a block of %q is never executed: make it ```console, with its output", language)
	}
	for p.at++; p.at < len(p.lines); p.at++ {
		if p.lines[p.at] == "```" {
			p.at++
			return nil
		}
	}
	return p.fail(start, "the block has no end")
}

func (p *parser) block() error {
	step := Step{Line: p.at + 1}
	for p.at++; ; p.at++ {
		if p.at == len(p.lines) {
			return p.fail(step.Line, "the block has no end")
		}
		line := p.lines[p.at]
		if line == "```" {
			p.at++
			break
		}
		text, isCommand := strings.CutPrefix(line, "$ ")
		switch {
		case isCommand:
			c := Command{Line: p.at + 1}
			for strings.HasSuffix(text, "\\") && p.at+1 < len(p.lines) {
				p.at++
				text += "\n" + p.lines[p.at]
			}
			c.Text = text
			step.Commands = append(step.Commands, c)
		case len(step.Commands) == 0:
			return p.fail(p.at+1, "output without a command: a command begins with $ and a space")
		default:
			c := &step.Commands[len(step.Commands)-1]
			c.Output = append(c.Output, line)
		}
	}
	return p.addStep(step)
}

// addStep adds a block to the page, and moves its kubectl commands to Page.Kubectl.
func (p *parser) addStep(step Step) error {
	printed := 0
	var own []Command
	for _, c := range step.Commands {
		if strings.HasPrefix(c.Text, "kubectl ") {
			p.page.Kubectl = append(p.page.Kubectl, c.Text)
			continue
		}
		own = append(own, c)
		for _, line := range c.Output {
			if text := strings.TrimSpace(line); text != "" && text != "…" {
				printed++
			}
		}
	}
	if len(step.Commands) == 0 {
		return p.fail(step.Line, "the block has no command")
	}
	if len(own) == 0 {
		return nil
	}
	if printed == 0 {
		return p.fail(step.Line, "the block says nothing of what its commands print")
	}
	step.Commands = own
	p.page.Steps = append(p.page.Steps, step)
	return nil
}

func (p *parser) comment() error {
	start := p.at + 1
	var lines []string
	for {
		if p.at == len(p.lines) {
			return p.fail(start, "the comment has no end")
		}
		lines = append(lines, p.lines[p.at])
		p.at++
		if strings.HasSuffix(lines[len(lines)-1], "-->") {
			break
		}
	}
	match := comment.FindStringSubmatch(strings.Join(lines, "\n"))
	if match == nil {
		return p.fail(start, "a comment must be setup:, check:, bystander: or exit:")
	}
	if match[1] == "setup" {
		p.page.Steps = append(p.page.Steps, Step{Line: start, Setup: match[2]})
		return nil
	}
	if len(p.page.Steps) == 0 || p.page.Steps[len(p.page.Steps)-1].Setup != "" {
		return p.fail(start, "%s: must follow a block", match[1])
	}
	step := &p.page.Steps[len(p.page.Steps)-1]
	if match[1] != "exit" {
		step.Checks, step.Bystander = append(step.Checks, match[2]), step.Bystander || match[1] == "bystander"
		return nil
	}
	if match[2] == "any" {
		step.Commands[len(step.Commands)-1].Exit = anyExit
		return nil
	}
	code, err := strconv.Atoi(match[2])
	if err != nil || code < 1 {
		return p.fail(start, "exit: %q is no exit code other than 0", match[2])
	}
	step.Commands[len(step.Commands)-1].Exit = code
	return nil
}

// requireChecks returns an error if any block lacks a check.
func (p *parser) requireChecks() error {
	for i := range p.page.Steps {
		if s := &p.page.Steps[i]; s.Setup == "" && len(s.Checks) == 0 {
			return p.fail(s.Line, "nothing is checked after the block: add <!-- check: COMMAND --> after it")
		}
	}
	return nil
}
