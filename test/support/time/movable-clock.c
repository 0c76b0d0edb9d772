/*
 * Library for LD_PRELOAD that shifts the wall clock by the offset in the file CLOCK_OFFSET_FILE (nanoseconds, 64 bits).
 * If CLOCK_OFFSET_MONOTONIC is set, it shifts the monotonic clock, too.
 */
#define _GNU_SOURCE
#include <fcntl.h>
#include <pthread.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <sys/time.h>
#include <time.h>
#include <unistd.h>

static const volatile long long *offset;
static int monotonic;

__attribute__((constructor)) static void open_offset(void) {
  monotonic = getenv("CLOCK_OFFSET_MONOTONIC") != NULL;
  const char *path = getenv("CLOCK_OFFSET_FILE");
  int file = path ? open(path, O_RDONLY) : -1;
  if (file < 0) return;
  void *map = mmap(NULL, sizeof *offset, PROT_READ, MAP_SHARED, file, 0);
  if (map != MAP_FAILED) offset = map;
  close(file);
}

static int moves(clockid_t clock) {
  if (clock == CLOCK_REALTIME || clock == CLOCK_REALTIME_COARSE) return 1;
  return monotonic && (clock == CLOCK_MONOTONIC || clock == CLOCK_MONOTONIC_COARSE);
}

int clock_gettime(clockid_t clock, struct timespec *now) {
  int result = syscall(SYS_clock_gettime, clock, now);
  if (result == 0 && offset && moves(clock)) {
    long long nanoseconds = now->tv_sec * 1000000000LL + now->tv_nsec + *offset;
    now->tv_sec = nanoseconds / 1000000000LL;
    now->tv_nsec = nanoseconds % 1000000000LL;
  }
  return result;
}

int gettimeofday(struct timeval *restrict now, void *restrict zone) {
  struct timespec precise;
  (void)zone;
  clock_gettime(CLOCK_REALTIME, &precise);
  now->tv_sec = precise.tv_sec;
  now->tv_usec = precise.tv_nsec / 1000;
  return 0;
}

time_t time(time_t *to) {
  struct timespec now;
  clock_gettime(CLOCK_REALTIME, &now);
  if (to) *to = now.tv_sec;
  return now.tv_sec;
}

/*
 * The kernel does not know the offset, so a thread of MongoDB would spin, or sleep for hours. A wait for a time of the
 * wall clock therefore wakes up spuriously at intervals, and its caller then looks at the shifted clock again.
 */
int pthread_cond_timedwait(pthread_cond_t *condition, pthread_mutex_t *mutex, const struct timespec *deadline) {
  const long long interval = 200000000;
  if (deadline->tv_sec < 1000000000) return pthread_cond_clockwait(condition, mutex, CLOCK_MONOTONIC, deadline);
  struct timespec now;
  clock_gettime(CLOCK_REALTIME, &now);
  long long seconds = deadline->tv_sec - now.tv_sec;
  long long left = seconds > 1 ? interval + 1 : seconds * 1000000000LL + deadline->tv_nsec - now.tv_nsec;
  syscall(SYS_clock_gettime, CLOCK_MONOTONIC, &now);
  long long end = now.tv_sec * 1000000000LL + now.tv_nsec + (left < 0 ? 0 : left > interval ? interval : left);
  now.tv_sec = end / 1000000000LL;
  now.tv_nsec = end % 1000000000LL;
  int result = pthread_cond_clockwait(condition, mutex, CLOCK_MONOTONIC, &now);
  return left > interval ? 0 : result;
}
