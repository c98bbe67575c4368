// Does something that cannot be simulated, which the argument names.
#include <fcntl.h>
#include <pthread.h>
#include <signal.h>
#include <string.h>
#include <unistd.h>

static void *idle(void *unused) { for (;;) usleep(10000); }

int main(int count, char **args) {
    pthread_t thread;
    pthread_create(&thread, NULL, idle, NULL);
    if (!fork()) idle(NULL);
    if (!strcmp(args[1], "count")) for (volatile long attempts = 0; attempts >= 0; attempts++) {}
    if (!strcmp(args[1], "stop")) raise(SIGTSTP);
    // Keep a file open, and tell the test that the program is running.
    write(creat("file", 0600), "x", 1), write(1, "ready\n", 6);
    for (;;) usleep(10000), kill(getpid(), 0);
}
