// Command empty is an empty program of Go's runtime: it only answers each line.
package main

import (
	"bufio"
	"fmt"
	"os"
)

func main() {
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		fmt.Println(0)
	}
}
