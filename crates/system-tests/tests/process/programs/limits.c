// Runs forever, or does something that cannot be simulated. The argument says which.
#define _GNU_SOURCE
#include <fcntl.h>
#include <pthread.h>
#include <signal.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

static void *idle(void *unused) { for (;;) usleep(10000); }

// Sends a descriptor that is never received, so that the simulator holds a copy.
static void leave_in_socket(int fd) {
    int sockets[2];
    socketpair(AF_UNIX, SOCK_STREAM, 0, sockets);
    struct { struct cmsghdr header; int fd; } control = {{CMSG_LEN(sizeof fd), SOL_SOCKET, SCM_RIGHTS}, fd};
    struct iovec data = {"x", 1};
    struct msghdr message = {.msg_iov = &data, .msg_iovlen = 1, .msg_control = &control, .msg_controllen = sizeof control};
    if (sendmsg(sockets[0], &message, 0) != 1) _exit(1);
}

// The simulator performs these copies, so it keeps waiting for its own disk.
static void splice_forever(int file) {
    static char bytes[1 << 16];
    int ends[2];
    pipe(ends);
    for (;;) {
        off_t offset = 0;
        write(ends[1], bytes, sizeof bytes);
        if (splice(ends[0], NULL, file, &offset, sizeof bytes, 0) <= 0) _exit(1);
    }
}

int main(int count, char **args) {
    pthread_t thread;
    pthread_create(&thread, NULL, idle, NULL);
    if (!fork()) idle(NULL);
    if (!strcmp(args[1], "count")) for (volatile long attempts = 0; attempts >= 0; attempts++) {}
    if (!strcmp(args[1], "stop")) raise(SIGTSTP);
    // Keep a file open, and tell the test that the program is running.
    int file = creat("file", 0600);
    write(file, "x", 1);
    leave_in_socket(file);
    write(1, "ready\n", 6);
    if (!strcmp(args[1], "splice")) splice_forever(file);
    for (;;) usleep(10000), kill(getpid(), 0);
}
