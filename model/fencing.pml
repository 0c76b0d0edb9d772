/*
 * P2: a fenced resource accepts writes in the order of the grants. SUM: no accepted write overwrites a value that its
 * writer has not read.
 *
 * Neither depends on a clock, so this model has none. The server may end a lease at any moment, and two processes may
 * act as holders for any time. A write may be under way for any time, while its process goes on and hands the key to
 * its next caller. Mutual exclusion is in exclusion.pml.
 *
 * A model that cannot fail shows nothing. So each of these mistakes, given as -D, must be found by models.spec.ts:
 * NO_FENCING, COUNTER_RESET, FENCE_FOR_WRITES_ONLY, HANDED_OVER_WITH_ITS_TOKEN.
 */

#define N 2
/* How many claims may join the queue, and how many callers may use one. These limits make the model finite. */
#ifndef JOINS
#define JOINS 4
#endif
#define HAND_OFFS 2

/* The server. Sequence 0: not in the queue. */
byte sequence[N], lastSequence;

/* The resource. */
byte largestToken, value;

/* Writes under way: the token, the value that was read, and the number of the grant. */
chan writes[N] = [2] of { byte, byte, byte };

/* Grants in their order, whatever their sequences are. Only the properties need them. */
byte grants, grantOf[N], latestAccepted;

#define other(i) (1 - i)
#define inFront(i) (sequence[i] != 0 && (sequence[other(i)] == 0 || sequence[i] < sequence[other(i)]))

/* The sequence, and in the lower digit the hand-off within the process. */
#ifdef HANDED_OVER_WITH_ITS_TOKEN
#define TOKEN (with * HAND_OFFS)
#else
#define TOKEN (with * HAND_OFFS + handOff)
#endif

inline join(i) {
  lastSequence++;
  sequence[i] = lastSequence;
  grants++;
  grantOf[i] = grants
}

inline forget(i) {
  sequence[i] = 0;
#ifdef COUNTER_RESET
  if
  :: sequence[other(i)] == 0 -> lastSequence = 0
  :: else
  fi
#endif
}

proctype Process(byte i) {
  /* The sequence with which the process holds the key, as far as it knows. 0: none. */
  byte with, grant, handOff, read;
  bool visited, hasRead;
  do
  :: atomic { sequence[i] == 0 && grants < JOINS -> join(i) }
  :: atomic { with == 0 && inFront(i) ->
       with = sequence[i]; grant = grantOf[i]; handOff = 0; visited = false; hasRead = false }
  :: atomic { with != 0 && handOff + 1 < HAND_OFFS -> handOff++; visited = false; hasRead = false }
  /* The critical section: reads the value, and later writes the next one. */
  :: atomic { with != 0 && !visited ->
       visited = true;
#ifdef FENCE_FOR_WRITES_ONLY
       hasRead = true;
       read = value
#else
       if
       :: TOKEN >= largestToken -> largestToken = TOKEN; hasRead = true; read = value
       :: else
       fi
#endif
     }
  :: atomic { with != 0 && hasRead && nfull(writes[i]) ->
       hasRead = false;
       writes[i]!TOKEN, read, grant * HAND_OFFS + handOff;
       read = 0 }
  /* Releases the key, which the process may have lost unnoticed. */
  :: atomic { with != 0 ->
       if
       :: sequence[i] == with -> forget(i)
       :: else
       fi;
       with = 0; grant = 0; handOff = 0; read = 0; visited = false; hasRead = false }
  od
}

/* A lease ends, or the server loses its data. */
proctype Oblivion() {
  do
  :: atomic { sequence[0] != 0 -> forget(0) }
  :: atomic { sequence[1] != 0 -> forget(1) }
  od
}

inline take(i) {
  writes[i]?token, read, grant;
  if
#ifndef NO_FENCING
  :: token < largestToken /* refused */
#endif
  :: else ->
       largestToken = (token > largestToken -> token : largestToken);
#ifdef P2
       assert(grant >= latestAccepted);
#endif
       latestAccepted = grant;
#ifdef SUM
       assert(read == value);
#endif
       value++
  fi;
  token = 0;
  read = 0;
  grant = 0
}

proctype Resource() {
  byte token, read, grant;
  do
  :: atomic { nempty(writes[0]) -> take(0) }
  :: atomic { nempty(writes[1]) -> take(1) }
  od
}

init {
  atomic { run Oblivion(); run Resource(); run Process(0); run Process(1) }
}
