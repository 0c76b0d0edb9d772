/*
 * P1: two processes never hold the key at one instant. ORDER: the sequences of successive grants rise.
 *
 * The queue of a key is one versioned value in a compare-and-swap store, with one line for each claim. A process swaps
 * the whole value, or lets the server edit some of its lines. A waiter may be granted the key without a write.
 *
 * The model follows one claim, whose process is the owner. Any request of the owner may be lost, get no answer, or be
 * executed after later requests, and its machine may be suspended. The rival stands for the other processes. It joins
 * and leaves at any moment, and counts as a holder whenever its line is first. The owner may drop that line at any
 * time, because the model checks only the lease of the owner. Clock drift is in exclusion.pml.
 *
 * The rival drops an expired line by a swap or by an edit, which may be late. The line of the rival also stands for the
 * other lines of an edit, such as another claim of the owner's process. Ordinals are not part of the model.
 *
 * A request that gets its answer takes one step. That is the worst case, because a delay only uses up the lease.
 *
 * A model that cannot fail shows nothing. So each of these mistakes, given as -D, must be found by models.spec.ts:
 * JOIN_KEEPS_VERSION, JOIN_REPLACES_LINE, LEASE_FROM_REPEATED_JOIN, RENEW_KEEPS_VERSION, RENEW_WITHOUT_MATCH,
 * RENEW_OF_ANOTHER_SEQUENCE, LEAVE_WITHOUT_MATCH, GRANT_DESPITE_UNCONFIRMED_WRITE, GRANT_OF_ANOTHER_SEQUENCE,
 * LEASE_FROM_READ, MONOTONIC_CLOCK_ONLY, DROP_WITHOUT_HEARTBEAT, DROP_KEEPS_VERSION, EDIT_APPLIES_PARTLY,
 * LEASE_FROM_REFUSED_EDIT.
 */

#define OWNER 0
#define RIVAL 1
/* Lease duration in ticks. */
#define LEASE 2
/* How many writes take effect (at most 7), and how many requests are late at once. The limits make the model finite. */
#ifndef WRITES
#define WRITES 5
#endif
#ifndef LATE
#define LATE 2
#endif

mtype = { read, join, renew, leave, swap };

/* A value of the queue. Sequence 0: no line. Only the heartbeat of the owner matters. */
typedef Queue { byte version, sequence[2], heartbeat; bool isRivalAhead }

/* State of the server. Bit n of `wasFirst`: the line of the owner has been first with the sequence n. */
Queue stored;
byte writes, wasFirst;

/* A request has a verb, a sequence, and the heartbeat (for an edit) or the version (for a swap) that it expects. */
chan late = [LATE] of { mtype, byte, byte };

/* State of the owner: the last answer, and the last confirmed heartbeat with the ticks left by each clock. */
byte knownVersion, knownSequence, knownHeartbeat;
byte confirmedSequence, monotonicLeft, wallLeft;
bool holds, hasUnconfirmedWrite;

/* State of the rival: the value that it has read, and the ticks until the heartbeat in that value expires. */
Queue seen;
byte observedLeft;
/* The line that the last drop by an edit names. Sequence 0: no drop is on its way. */
byte dropSequence, dropHeartbeat;

/* Only ORDER needs it. */
byte lastGranted;

#define isOwnerFirst (stored.sequence[OWNER] != 0 && !stored.isRivalAhead)
#define isRivalFirst (stored.sequence[RIVAL] != 0 && !isOwnerFirst)
#define matches (stored.sequence[OWNER] == sequence && stored.heartbeat == expected)
#define isEdit (verb == join || verb == renew || verb == leave)
#ifdef DROP_WITHOUT_HEARTBEAT
#define dropMatches (dropSequence != 0 && stored.sequence[OWNER] == dropSequence)
#else
#define dropMatches (dropSequence != 0 && stored.sequence[OWNER] == dropSequence && stored.heartbeat == dropHeartbeat)
#endif
#ifdef MONOTONIC_CLOCK_ONLY
#define isYoung (monotonicLeft > 0)
#else
#define isYoung (monotonicLeft > 0 && wallLeft > 0)
#endif
#define countDown(ticks) ticks = (ticks > 0 -> ticks - 1 : 0)

inline copy(to, from) {
  to.version = from.version;
  to.sequence[OWNER] = from.sequence[OWNER];
  to.sequence[RIVAL] = from.sequence[RIVAL];
  to.heartbeat = from.heartbeat;
  to.isRivalAhead = from.isRivalAhead
}

/* Appends a line as part of the next write. */
inline append(i) {
  stored.sequence[i] = writes + 1;
  stored.isRivalAhead = (i == OWNER && stored.sequence[RIVAL] != 0)
}

inline remove(i) {
  stored.sequence[i] = 0;
  stored.heartbeat = (i == OWNER -> 0 : stored.heartbeat);
  stored.isRivalAhead = false
}

/*
 * Completes a write. As the worst case, the rival reads each new version at once, and is granted the key as soon as its
 * line is first. It starts to count again if the owner has a new heartbeat.
 */
inline commit(raisesVersion) {
  writes++;
  /* Requests that can no longer take effect are forgotten, which saves states. */
  do
  :: writes == WRITES && nempty(late) -> late?_, _, _
  :: writes < WRITES || empty(late) -> break
  od;
  if
  :: !dropMatches -> dropSequence = 0; dropHeartbeat = 0
  :: else
  fi;
  if
  :: raisesVersion ->
       stored.version = writes;
       observedLeft = (stored.heartbeat == seen.heartbeat -> observedLeft : LEASE);
       copy(seen, stored)
  :: else
  fi;
  if
  :: isOwnerFirst -> wasFirst = wasFirst | (1 << stored.sequence[OWNER])
  :: isRivalFirst -> assert(stored.sequence[RIVAL] >= lastGranted); lastGranted = stored.sequence[RIVAL]
  :: else
  fi
}

/* An edit may also remove or append another line. Two lines that it appends get the same sequence. */
inline editOtherLine() {
  if
  :: isEdit && stored.sequence[RIVAL] != 0 -> remove(RIVAL)
  :: isEdit && stored.sequence[RIVAL] == 0 -> append(RIVAL)
  :: true
  fi
}

inline execute() {
  applied = (writes < WRITES);
  if
#ifdef JOIN_REPLACES_LINE
  :: applied && verb == join -> append(OWNER)
#else
  :: applied && verb == join && stored.sequence[OWNER] == 0 -> append(OWNER)
#endif
  :: applied && verb == renew && matches
#ifdef RENEW_WITHOUT_MATCH
  :: applied && verb == renew && stored.sequence[OWNER] == 0 -> append(OWNER); stored.sequence[OWNER] = sequence
#endif
#ifdef LEAVE_WITHOUT_MATCH
  :: applied && verb == leave && stored.sequence[OWNER] != 0 -> remove(OWNER)
#else
  :: applied && verb == leave && matches -> remove(OWNER)
#endif
  /* The owner drops the rival, and renews its own line or joins in the same write. */
  :: applied && verb == swap && stored.version == expected ->
       remove(RIVAL);
       stored.sequence[OWNER] = (sequence != 0 -> sequence : writes + 1)
  :: else -> applied = false
  fi;
  if
  :: applied ->
       stored.heartbeat = (verb == leave -> 0 : writes + 1);
       editOtherLine();
#ifdef JOIN_KEEPS_VERSION
       commit(verb != join)
#elif defined(RENEW_KEEPS_VERSION)
       commit(verb != renew)
#else
       commit(true)
#endif
#ifdef EDIT_APPLIES_PARTLY
  :: !applied && isEdit && writes < WRITES -> editOtherLine(); commit(true); applied = true
#endif
  :: else
  fi
}

inline forgetRequest() {
  verb = 0;
  sequence = 0;
  expected = 0;
  applied = false
}

/* The server executes the late requests in any order. */
proctype Server() {
  mtype verb;
  byte sequence, expected;
  bool applied;
  do
  :: atomic { late?verb, sequence, expected ->
       if
       :: execute()
       :: late!verb, sequence, expected
       fi;
       forgetRequest() }
  od
}

inline setLease(ticks) {
  monotonicLeft = ticks;
  wallLeft = ticks
}

/* A confirmed heartbeat has changed the line, so that no earlier leave can match it any more. */
inline confirmHeartbeat() {
  confirmedSequence = knownSequence;
  setLease(LEASE);
  hasUnconfirmedWrite = false
}

inline receiveAnswer() {
  knownVersion = stored.version;
  knownSequence = stored.sequence[OWNER];
  knownHeartbeat = stored.heartbeat;
  if
  /* The claim has left, or has been dropped. A waiter may join again. */
  :: knownSequence == 0 -> confirmedSequence = 0; setLease(0)
  :: knownSequence != 0 && applied -> confirmHeartbeat()
#ifdef LEASE_FROM_REPEATED_JOIN
  :: knownSequence != 0 && verb == join -> confirmHeartbeat()
#endif
#ifdef LEASE_FROM_REFUSED_EDIT
  :: knownSequence != 0 && verb == renew && matches -> confirmHeartbeat()
#endif
#ifdef LEASE_FROM_READ
  :: knownSequence != 0 && verb == read && isYoung -> setLease(LEASE)
#endif
  :: else
  fi
}

inline send(newVerb, newSequence, newExpected) {
  verb = newVerb;
  sequence = newSequence;
  expected = newExpected;
  if
  :: execute(); receiveAnswer()
  /* The condition of another line is not met, so the whole edit has no effect. */
  :: isEdit -> receiveAnswer()
  /* The answer is lost, the request is lost, or the request is late. */
  :: verb != read -> hasUnconfirmedWrite = true; execute()
  :: verb != read -> hasUnconfirmedWrite = true
  :: verb != read && writes < WRITES && nfull(late) -> hasUnconfirmedWrite = true; late!verb, sequence, expected
  fi;
  forgetRequest()
}

/* A late join may have added the claim again. A holder must not renew that line. */
#ifdef RENEW_OF_ANOTHER_SEQUENCE
#define mayRenew (knownSequence != 0 && (!holds || monotonicLeft > 0))
#else
#define mayRenew (knownSequence != 0 && (!holds || (monotonicLeft > 0 && knownSequence == confirmedSequence)))
#endif

/*
 * The owner may learn at any later time that its line was first. This covers notifications, and the answers to reads
 * and edits, however late or often they arrive. The line must be the one whose heartbeat was confirmed.
 */
#ifdef GRANT_OF_ANOTHER_SEQUENCE
#define isShownFirst (wasFirst != 0)
#else
#define isShownFirst ((wasFirst & (1 << confirmedSequence)) != 0)
#endif

#ifdef GRANT_DESPITE_UNCONFIRMED_WRITE
#define mayBeGranted (isShownFirst && isYoung)
#else
#define mayBeGranted (isShownFirst && isYoung && !hasUnconfirmedWrite)
#endif

/* Only a waiter leaves. A holder that withdraws its claim is never granted again, so nothing is left to check. */
proctype Owner() {
  mtype verb;
  byte sequence, expected;
  bool applied;
  do
  :: atomic { send(read, 0, 0) }
  :: atomic { !holds -> send(join, 0, 0) }
  :: atomic { !holds -> send(swap, knownSequence, knownVersion) }
  :: atomic { !holds && knownSequence != 0 -> send(leave, knownSequence, knownHeartbeat) }
  :: atomic { mayRenew -> send(renew, knownSequence, knownHeartbeat) }
  :: atomic { !holds && mayBeGranted ->
       holds = true;
       assert(confirmedSequence > lastGranted);
       lastGranted = confirmedSequence }
  od
}

proctype Rival() {
  do
  :: atomic { writes < WRITES && stored.sequence[RIVAL] == 0 -> append(RIVAL); commit(true) }
  :: atomic { writes < WRITES && stored.sequence[RIVAL] != 0 -> remove(RIVAL); commit(true) }
  /* The rival swaps the value that it has read for the current version. It adds its line, and drops an expired one. */
  :: atomic { writes < WRITES ->
       copy(stored, seen);
       if :: observedLeft == 0 -> remove(OWNER) :: else fi;
       if :: stored.sequence[RIVAL] == 0 -> append(RIVAL) :: else fi;
       commit(true) }
  /* The edit that drops an expired line arrives at any later time, and may include a join. */
  :: atomic { writes < WRITES && dropMatches ->
       remove(OWNER);
       if :: stored.sequence[RIVAL] == 0 -> append(RIVAL) :: true fi;
#ifdef DROP_KEEPS_VERSION
       commit(false)
#else
       commit(true)
#endif
     }
  od
}

/* One tick for all clocks. The monotonic clock of the owner misses it if the machine is suspended. */
proctype Time() {
  do
  :: atomic {
       countDown(observedLeft);
       /* As the worst case, the rival sends a drop as soon as the line has expired. */
       if
       :: observedLeft == 0 -> dropSequence = seen.sequence[OWNER]; dropHeartbeat = seen.heartbeat
       :: else
       fi;
       countDown(wallLeft);
       if
       :: countDown(monotonicLeft)
       :: true
       fi }
  od
}

init {
  atomic { run Server(); run Time(); run Owner(); run Rival() };
  /* P1 is checked in every state. */
  atomic { holds && isYoung && isRivalFirst -> assert(false) }
}
