//go:build system

package main

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// TestVerdicts runs the mutants of the module in testdata, which cover the different verdicts.
func TestVerdicts(t *testing.T) {
	module := filepath.Join("testdata", "module")
	mutants, err := readMutants(filepath.Join(module, "patches"))
	if err != nil {
		t.Fatal(err)
	}
	want := []verdict{caught, missed, unfit, unbuilt, untested, unhealthy, caught, caught}
	if len(mutants) != len(want) {
		t.Fatalf("%d mutants, want %d", len(mutants), len(want))
	}
	r, err := newRunner(t.Context(), module, mutants)
	if err != nil {
		t.Fatal(err)
	}
	defer r.close()
	if got := fmt.Sprint(slices.Sorted(maps.Keys(r.switchable))); got != "[001-caught 002-missed 005-untested 006-unhealthy 007-method]" {
		t.Errorf("combined mutants: %s", got)
	}
	for i, m := range mutants {
		if v, detail := r.test(t.Context(), m); v != want[i] {
			t.Errorf("%s: %s, want %s\n%s", m.name, v, want[i], detail)
		}
	}
	for name, want := range map[string]verdict{"001-caught": caught, "002-missed": missed, "007-method": missed} {
		if got := r.combined.run(t.Context(), mutants[0], testFlags(mutants[0].test), switchVariable+"="+name); got.verdict() != want {
			t.Errorf("TestSum with %s selected: %s, want %s\n%s", name, got.verdict(), want, got.output)
		}
	}
	source, err := os.ReadFile(filepath.Join(r.plain.dir, "sum.go"))
	if err != nil {
		t.Fatal(err)
	}
	if !strings.Contains(string(source), "return a + b") {
		t.Errorf("a patch was left in the tree:\n%s", source)
	}

	var out strings.Builder
	err = buildAll(t.Context(), &out, r.plain.dir, mutants)
	if err == nil || !strings.Contains(out.String(), "6 of 8 mutants apply and build") || !strings.Contains(out.String(), "004-unbuilt") {
		t.Errorf("%v:\n%s", err, out.String())
	}
	if err := runAll(t.Context(), &out, module, mutants[:3], 2); err == nil {
		t.Error("no error though mutants were missed")
	}
	if !strings.Contains(out.String(), "1 of 3 mutants caught") {
		t.Error(out.String())
	}
	if err := runAll(t.Context(), &out, module, mutants[:1], 2); err != nil {
		t.Errorf("an error though all were caught: %v", err)
	}
}

func TestMeasurementNeedsEnoughCatches(t *testing.T) {
	module := filepath.Join("testdata", "module")
	mutants, err := readMutants(filepath.Join(module, "patches"))
	if err != nil {
		t.Fatal(err)
	}
	for least, wantErr := range map[int]bool{1: false, 2: true} {
		var out strings.Builder
		err := simulateAll(t.Context(), &out, module, mutants[:2], mutants[0].test, least)
		if (err != nil) != wantErr || !strings.Contains(out.String(), "1 of 2 mutants caught") {
			t.Errorf("with at least %d, got %v and this output, want one catch:\n%s", least, err, &out)
		}
	}
}

func TestDirectorySelectsItsMutants(t *testing.T) {
	mutants, err := readMutants("patches")
	if err != nil {
		t.Fatal(err)
	}
	var got []string
	for _, f := range mutants {
		if f.selectedBy("erasure") {
			got = append(got, f.name)
		}
	}
	want, _ := filepath.Glob(filepath.Join("patches", "erasure", "*.patch"))
	if len(want) == 0 || len(got) != len(want) {
		t.Errorf("got the mutants %q, want those of %q", got, want)
	}
}

func TestSimulatedMutantsExist(t *testing.T) {
	for _, name := range simulatedMutants() {
		if found, _ := filepath.Glob(filepath.Join("patches", "*", name+"*")); len(found) != 1 {
			t.Errorf("got the patches %q for %s, want one", found, name)
		}
	}
}

// TestPatchedFileIsRestored checks that a file is restored exactly, even if reversing the patch could put its deleted line in two places.
func TestPatchedFileIsRestored(t *testing.T) {
	tree := t.TempDir()
	path, content := filepath.Join(tree, "x.txt"), "a\nb\n"+strings.Repeat("c\n", 9)+"a\nthe line\nb\n"
	f := mutant{name: "x", path: filepath.Join(t.TempDir(), "x.patch")}
	patch := "diff --git a/x.txt b/x.txt\n--- a/x.txt\n+++ b/x.txt\n@@ -2,3 +2,2 @@\n a\n-the line\n b\n"
	if err := errors.Join(os.WriteFile(path, []byte(content), 0o600), os.WriteFile(f.path, []byte(patch), 0o600)); err != nil {
		t.Fatal(err)
	}
	restore, err := applyIn(t.Context(), tree, f)
	if err != nil {
		t.Fatal(err)
	}
	if mutated, err := os.ReadFile(path); err != nil || strings.Contains(string(mutated), "line") {
		t.Errorf("mutated: %q, %v", mutated, err)
	}
	if err := restore(); err != nil {
		t.Fatal(err)
	}
	if after, err := os.ReadFile(path); err != nil || string(after) != content {
		t.Errorf("put back: %q, %v", after, err)
	}
}

// TestPatches checks that every patch of this module applies and names existing tests. It does not run them.
func TestPatches(t *testing.T) {
	mutants, err := readMutants("patches")
	if err != nil {
		t.Fatal(err)
	}
	root, err := filepath.Abs(filepath.Join("..", ".."))
	if err != nil {
		t.Fatal(err)
	}
	tree, err := readSource(t.Context(), root)
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range mutants {
		if err := apply(t.Context(), root, f, "--check"); err != nil {
			t.Errorf("%s: %v", f.name, err)
		}
		if lost := tree.lostTests(f); len(lost) > 0 {
			t.Errorf("%s: %s isn't in %s", f.name, strings.Join(lost, ", "), packageDir(f))
		}
	}
}

// TestRelocate checks that a patch and its header are updated after a function and its test move to another package.
func TestRelocate(t *testing.T) {
	root := t.TempDir()
	write := func(name, content string) {
		t.Helper()
		path := filepath.Join(root, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(content), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if out, err := exec.Command("git", "init", "-q", root).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	write("sum/add.go", "package sum\n\n// Add adds.\nfunc Add(a, b int) int {\n\treturn a + b\n}\n")
	write("sum/add_test.go", "package sum\n\nfunc TestAdd(t *testing.T) {}\n")
	write("001-sum.patch", "Rule: sums are right\nTest: ./math -run ^TestAdd$\n\n"+
		"diff --git a/math/sum.go b/math/sum.go\n--- a/math/sum.go\n+++ b/math/sum.go\n@@ -40,3 +40,3 @@\n func Add(a, b int) int {\n-\treturn a + b\n+\treturn a - b\n }\n")
	mutants, err := readMutants(root)
	if err != nil {
		t.Fatal(err)
	}
	if err := relocateAll(t.Context(), root, mutants); err != nil {
		t.Fatal(err)
	}
	if mutants, err = readMutants(root); err != nil {
		t.Fatal(err)
	}
	if err := apply(t.Context(), root, mutants[0], "--check"); err != nil {
		t.Error(err)
	}
	if got := packageDir(mutants[0]); got != "sum" {
		t.Errorf("the patch runs the tests of %s", got)
	}
	write("sum/add.go", "package sum\n")
	if err := relocateAll(t.Context(), root, mutants); err == nil {
		t.Error("no error though the lines are gone")
	}
}

func TestHeaderRequiresTest(t *testing.T) {
	path := filepath.Join(t.TempDir(), "001-x.patch")
	if err := os.WriteFile(path, []byte("Rule: one\n\ndiff --git a/x b/x\nTest: too late\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := readMutant(path); err == nil {
		t.Error("a header without a test was taken")
	}
}
