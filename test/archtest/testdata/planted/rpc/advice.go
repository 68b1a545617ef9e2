package rpc

import "fmt"

const retry = "task %s failed, see %s: rowlock task retry %[3]s --from-step %[4]q; or ask %[2]s"

// ShellWord stands for the function of package advice.
func ShellWord(text string) string { return text }

func retryAdvice(task, owner, step string) string {
	return fmt.Sprintf(retry, task, owner, ShellWord(task), step)
}

func checkAdvice(dir string) string {
	return "run 'rowlock check --data-dir " + dir
}
