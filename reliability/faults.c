/*
 * Preloaded into a server, this library shifts its clock, slows or fills its disk, and marks its
 * connections. It needs Linux and glibc.
 *
 * KIMBERLITE_FAULTS names a file that holds a `Faults`, which the test changes at any time.
 */

#define _GNU_SOURCE

#include <arpa/inet.h>
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/uio.h>
#include <time.h>
#include <unistd.h>

#define NS_IN_MS INT64_C(1000000)
#define NS_IN_SECOND INT64_C(1000000000)
#define STEP_MS 5

/* `Field` in src/cluster/machine.rs has the same order. */
typedef struct {
  _Atomic int64_t source_address, clock_offset_ms, sync_delay_ms, is_full;
  /* Counted here, to show that a fault has reached the server. */
  _Atomic int64_t shifted_times, delayed_syncs, refused_writes;
} Faults;

static Faults none;
static Faults *faults = &none;

__attribute__((constructor)) static void map_faults(void) {
  const char *path = getenv("KIMBERLITE_FAULTS");
  int file = path ? open(path, O_RDWR) : -1;
  void *mapped = mmap(NULL, sizeof none, PROT_READ | PROT_WRITE, MAP_SHARED, file, 0);
  if (mapped == MAP_FAILED) abort();
  faults = mapped;
  close(file);
}

/* Declares `real`, the C library's function of this name. */
#define REAL(name)                      \
  static __typeof__(name) *_Atomic real; \
  if (!real) real = (__typeof__(name) *)dlsym(RTLD_NEXT, #name)

int clock_gettime(clockid_t clock, struct timespec *time) {
  REAL(clock_gettime);
  int result = real(clock, time);
  int64_t offset_ms = faults->clock_offset_ms;
  if (result == 0 && clock == CLOCK_REALTIME && offset_ms != 0) {
    int64_t ns = time->tv_sec * NS_IN_SECOND + time->tv_nsec + offset_ms * NS_IN_MS;
    *time = (struct timespec){ns / NS_IN_SECOND, ns % NS_IN_SECOND};
    faults->shifted_times++;
  }
  return result;
}

/* Waits in steps, so that the end of the fault also ends a sync that has begun. */
static void delay(void) {
  if (faults->sync_delay_ms > 0) faults->delayed_syncs++;
  for (int64_t ms = 0; ms < faults->sync_delay_ms; ms += STEP_MS) usleep(STEP_MS * 1000);
}

int fsync(int file) {
  REAL(fsync);
  delay();
  return real(file);
}

int fdatasync(int file) {
  REAL(fdatasync);
  delay();
  return real(file);
}

/* On a full disk no file grows, but overwriting works. */
static bool refuses(int file, off64_t end) {
  struct stat64 status;
  if (!faults->is_full || fstat64(file, &status) != 0 || end <= status.st_size) return false;
  faults->refused_writes++;
  errno = ENOSPC;
  return true;
}

ssize_t pwrite64(int file, const void *bytes, size_t count, off64_t at) {
  REAL(pwrite64);
  return refuses(file, at + (off64_t)count) ? -1 : real(file, bytes, count, at);
}

ssize_t pwritev64(int file, const struct iovec *parts, int count, off64_t at) {
  REAL(pwritev64);
  off64_t end = at;
  for (int i = 0; i < count; i++) end += (off64_t)parts[i].iov_len;
  return refuses(file, end) ? -1 : real(file, parts, count, at);
}

int fallocate64(int file, int mode, off64_t at, off64_t length) {
  REAL(fallocate64);
  return refuses(file, at + length) ? -1 : real(file, mode, at, length);
}

/* Each member connects from its own loopback address, by which a relay tells the links apart. */
int connect(int socket, __CONST_SOCKADDR_ARG address, socklen_t length) {
  REAL(connect);
  struct sockaddr_in source = {.sin_family = AF_INET};
  source.sin_addr.s_addr = htonl((uint32_t)faults->source_address);
  if (address.__sockaddr__->sa_family == AF_INET && bind(socket, &source, sizeof source) != 0) {
    return -1;
  }
  return real(socket, address, length);
}
