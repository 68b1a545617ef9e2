// Mutation applies known bugs (mutants) to a copy of the source tree and checks that a test catches each. Mutants that change only
// function bodies are compiled together and selected at run time; each of the others needs a build of its own.
//
//	go run ./test/mutation                      run all mutants
//	go run ./test/mutation steps disk           run those in the directory steps or disk, or with either word in their name
//	go run ./test/mutation -test ./test/sim     see which mutants another test catches
//	go run ./test/mutation -simulate 10m        measure which consensus and lease mutants the simulator's seeds catch
//	go run ./test/mutation -build               only report mutants that no longer compile
//	go run ./test/mutation -relocate            update patches whose lines or tests have moved to another file
//
// -simulate runs the seeds from -seed on, until one fails or the CPU time is used: first without a mutant, which must pass, and then with
// each mutant that simulate.go lists. It prints the CPU time and the violation of each, and fails if fewer than 28 of the 37 are caught.
// With names, it measures those mutants instead.
//
// A mutant is a patch in the directory of its subject in test/mutation/patches, named NNN-what-it-breaks.patch, with this header:
//
//	Rule: the guarantee that it breaks, in one line
//	Test: the arguments of `go test` that run the test, separated by spaces
//
// The number NNN is only a label, and tells a reader nothing. It is not an issue number, a rank or an order. Numbers were
// assigned in blocks, so they have gaps, and a few occur twice. For a new mutant, add one to the highest number in use:
//
//	ls test/mutation/patches/* | sort -n | tail -1
//
// To add a mutant, break the rule in the working tree, confirm that the test fails, and run:
//
//	(printf 'Rule: …\nTest: ./task -run ^TestX$\n\n'; git diff -U1) >test/mutation/patches/SUBJECT/NNN-name.patch
package main
