// Loaded into PostgreSQL with LD_PRELOAD. Adds the seconds in the file $CLOCK_SHIFT_FILE to the time.
// PostgreSQL reads the clock in signal handlers, where a library that opens the file each time is not safe.
#include <fcntl.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/time.h>
#include <time.h>

static volatile int64_t *shift;

__attribute__((constructor)) static void map_shift(void) {
  shift = mmap(NULL, sizeof *shift, PROT_READ, MAP_SHARED, open(getenv("CLOCK_SHIFT_FILE"), O_RDONLY), 0);
  if (shift == MAP_FAILED) abort();
}

int gettimeofday(struct timeval *restrict result, void *restrict zone) {
  struct timespec now;
  clock_gettime(CLOCK_REALTIME, &now);
  result->tv_sec = now.tv_sec + (shift ? *shift : 0);
  result->tv_usec = now.tv_nsec / 1000;
  return 0;
}
