/* A program in C that runs for long: it adds to a counter under a lock, whatever happens to the cluster. SIGTERM ends
 * it. It reads the variables that from_environment.h explains.
 *   KV_ENDPOINTS=127.0.0.1:2379 example_counter */
#define _POSIX_C_SOURCE 200809L
#include <kv/kv.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>

/* A write that has failed may have been carried out all the same. */
static long sure, unsure;

static void count(kv_client* client, const kv_lock* lock) {
  kv_result* found = NULL;
  kv_pair pair = {0};
  char text[32] = "0";
  int done = 0;
  if (kv_get(client, "/visits", 7, &found, NULL) != KV_OK) return;
  if (kv_result_at(found, 0, &pair)) snprintf(text, sizeof text, "%.*s", (int)pair.value_size, pair.value);
  kv_result_free(found);
  const int size = snprintf(text, sizeof text, "%ld", strtol(text, NULL, 10) + 1);

  kv_txn* txn = kv_txn_new();
  kv_txn_if_held(txn, lock);
  /* The lock doesn't keep out an earlier write of this program that arrives late. */
  kv_txn_if(txn, "/visits", 7, KV_MOD_REVISION, KV_EQUAL, pair.mod_revision);
  kv_txn_put(txn, 0, "/visits", 7, text, (size_t)size, 0);
  if (kv_txn_commit(client, txn, &done, NULL, NULL, NULL) != KV_OK) ++unsure;
  sure += done;
  kv_txn_free(txn);
}

int main(void) {
  /* The signal is blocked before the library starts its threads. */
  sigset_t term;
  sigemptyset(&term);
  sigaddset(&term, SIGTERM);
  sigprocmask(SIG_BLOCK, &term, NULL);

  kv_options options = KV_OPTIONS_INIT;
  options.endpoints = getenv("KV_ENDPOINTS");
  options.ca_file = getenv("KV_CA");
  options.cert_file = getenv("KV_CERT");
  options.key_file = getenv("KV_KEY");
  options.user = getenv("KV_USER");
  options.password_file = getenv("KV_PASSWORD_FILE");
  kv_client* client = NULL;
  kv_error error;
  if (kv_open(&options, &client, &error) != KV_OK) return fprintf(stderr, "%s\n", error.text), 1;

  const struct timespec pause = {.tv_nsec = 50 * 1000 * 1000};
  kv_lock* lock = NULL;
  while (sigtimedwait(&term, NULL, &pause) != SIGTERM) {
    if (lock == NULL && kv_lock_acquire(client, "/locks/visits", 13, 5, 10000, &lock, NULL) != KV_OK) continue;
    count(client, lock);
    if (kv_lock_lost(lock)) {
      kv_lock_release(lock, NULL);
      lock = NULL;
    }
  }
  if (lock != NULL) kv_lock_release(lock, NULL);
  kv_close(client);
  printf("counted %ld, and perhaps %ld more\n", sure, unsure);
  return 0;
}
