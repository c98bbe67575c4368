// Before it runs a benchmark, Go prints the name of the processor, which its runtime reads with `cpuid`.
package processor

import "testing"

func BenchmarkNothing(*testing.B) {}
