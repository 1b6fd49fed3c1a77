/* The baseline for C's memory and startup time: prints 0 for each line of input. */

#include <stdio.h>

int main(void) {
    char line[512];
    while (fgets(line, sizeof line, stdin) != NULL) {
        puts("0");
        fflush(stdout);
    }
    return 0;
}
