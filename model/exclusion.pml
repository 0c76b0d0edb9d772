/*
 * P1: two processes never hold the key at one instant. ALIVE: the server has heard from the first claim of the queue
 * within a lease.
 *
 * Two processes acquire one key again and again. Its queue is on a server, behind a network that delays any message and
 * loses any request that may be repeated. A process may stop at any step, for a while or for good. The clocks agree
 * only on their speed, to one tick in a lease. The writes under the lock are in fencing.pml.
 *
 * A model that cannot fail shows nothing. So each of these mistakes, given as -D, must be found by models.spec.ts:
 * LEASE_FROM_REPLY, NO_MARGIN, HAND_OFF_LEASE_FROM_ARRIVAL, HAND_OFF_OF_AN_EARLIER_STAY, RELEASE_OF_ANOTHER_CLAIM, and
 * with ALIVE HAND_OFF_TO_A_DEAD_PROCESS.
 */

#define N 2
/* Lease duration in ticks. */
#define LEASE 2
#ifdef NO_MARGIN
#define OWNER_LEASE LEASE
#else
#define OWNER_LEASE (LEASE - 1)
#endif
/* How many claims may join the queue. This limit makes the model finite. */
#ifndef JOINS
#define JOINS 4
#endif

mtype = { attempt, renew, withdraw, held, waiting, kept, gone };

/* Calls of one process take effect in the order in which they were sent. */
chan calls[N] = [2] of { mtype };
/* How many calls, from the front, the process has given up. It gets no answer to them. */
byte givenUp[N];
chan answers[N] = [1] of { mtype, byte };
/* A notification of a hand-off may arrive before, after or instead of an answer. */
chan notifications[N] = [1] of { byte };

/* State of the server. Sequence 0: not in the queue. */
byte sequence[N], leaseLeft[N], lastSequence;

/* State of the processes. Both leases count from before their call was sent. Late: the clock has been late since. */
bool asking[N], holds[N];
byte known[N], sentLeft[N], answeredLeft[N];
bool sentLate[N], answeredLate[N];

/* Ticks since the latest call of each process. Only ALIVE needs it. */
byte silence[N];

#define other(i) (1 - i)
#define isHolder(i) (holds[i] && answeredLeft[i] > 0)
#define inFront(i) (sequence[i] != 0 && (sequence[other(i)] == 0 || sequence[i] < sequence[other(i)]))

inline send(i, verb) {
  asking[i] = true;
  sentLeft[i] = OWNER_LEASE;
  sentLate[i] = false;
  calls[i]!verb
}

inline giveUp(i) {
  if
  :: nempty(answers[i]) -> answers[i]?_, _
  :: empty(answers[i]) && asking[i] && givenUp[i] < len(calls[i]) -> givenUp[i]++
  :: empty(answers[i]) && (!asking[i] || givenUp[i] == len(calls[i]))
  fi;
  asking[i] = false;
  sentLeft[i] = 0;
  sentLate[i] = false
}

inline confirmLease(i) {
#ifdef LEASE_FROM_REPLY
  answeredLeft[i] = OWNER_LEASE;
  answeredLate[i] = false;
#else
  answeredLeft[i] = sentLeft[i];
  answeredLate[i] = sentLate[i];
#endif
  sentLeft[i] = 0;
  sentLate[i] = false;
  asking[i] = false
}

inline hold(i) {
  holds[i] = true;
  assert(!(isHolder(0) && isHolder(1)))
}

inline withdrawClaim(i) {
  giveUp(i);
  holds[i] = false;
  known[i] = 0;
  answeredLeft[i] = 0;
  answeredLate[i] = false;
  givenUp[i]++;
  calls[i]!withdraw
}

inline receiveAnswer(i) {
  if
  :: answers[i]?held, received -> known[i] = received; confirmLease(i);
       if
       :: answeredLeft[i] > 0 -> hold(i)
       :: else /* the lease is over, so the process asks again */
       fi
  :: answers[i]?waiting, received -> known[i] = received; confirmLease(i)
  :: answers[i]?kept, received ->
       if
       :: isHolder(i) -> confirmLease(i)
       :: else -> asking[i] = false /* a lost claim stays lost */
       fi
  :: nfull(calls[i]) && answers[i]?[gone, received] -> answers[i]?gone, received; withdrawClaim(i)
  fi;
  received = 0
}

/* Direct hand-off: the release of the other process has granted this claim. */
inline receiveNotification(i) {
  notifications[i]?received;
  if
#ifdef HAND_OFF_OF_AN_EARLIER_STAY
  :: !holds[i] && answeredLeft[i] > 0 -> hold(i)
#elif defined(HAND_OFF_LEASE_FROM_ARRIVAL)
  :: !holds[i] && received == known[i] -> answeredLeft[i] = OWNER_LEASE; answeredLate[i] = false; hold(i)
#else
  :: !holds[i] && received == known[i] && answeredLeft[i] > 0 -> hold(i)
#endif
  :: else
  fi;
  received = 0
}

proctype Process(byte i) {
  byte received;
  do
  :: atomic { !holds[i] && !asking[i] && nfull(calls[i]) -> send(i, attempt) }
  :: atomic { isHolder(i) && !asking[i] && nfull(calls[i]) -> send(i, renew) }
  :: atomic { asking[i] -> giveUp(i) }
  :: atomic { nempty(answers[i]) -> receiveAnswer(i) }
  :: atomic { !asking[i] && nempty(notifications[i]) -> receiveNotification(i) }
  /* A process withdraws its claim when it is done, or some time after it has lost the key. */
  :: atomic { (holds[i] || known[i] != 0) && nfull(calls[i]) -> withdrawClaim(i) }
  od
}

inline restart(i) {
  leaseLeft[i] = LEASE;
  silence[i] = 0
}

inline forget(i) {
  sequence[i] = 0;
  leaseLeft[i] = 0;
  silence[i] = 0
}

inline reply(i, kind) {
  if
  :: givenUp[i] > 0 -> givenUp[i]--
  :: else -> answers[i]!kind, sequence[i]
  fi
}

inline notify(i) {
  if
  :: inFront(i) && nfull(notifications[i]) -> notifications[i]!sequence[i]
  :: !inFront(i) || full(notifications[i])
  fi
}

inline execute(i) {
  if
  :: calls[i]?attempt ->
       if
       :: sequence[i] == 0 && lastSequence < JOINS -> lastSequence++; sequence[i] = lastSequence; restart(i)
       :: sequence[i] != 0 -> restart(i)
       :: else
       fi;
       if
       :: inFront(i) -> reply(i, held)
       :: sequence[i] != 0 && !inFront(i) -> reply(i, waiting)
       :: sequence[i] == 0 -> reply(i, gone)
       fi
  :: calls[i]?renew ->
       if
       :: sequence[i] != 0 -> restart(i); reply(i, kept)
       :: else -> reply(i, gone)
       fi
  :: calls[i]?withdraw ->
       givenUp[i]--;
#ifdef RELEASE_OF_ANOTHER_CLAIM
       if
       :: inFront(other(i)) -> forget(other(i))
       :: else -> forget(i)
       fi;
#else
       forget(i);
#endif
       notify(other(i))
  /* The network loses a request. */
  :: calls[i]?attempt -> if :: givenUp[i] > 0 -> givenUp[i]-- :: else fi
  :: calls[i]?renew -> if :: givenUp[i] > 0 -> givenUp[i]-- :: else fi
  fi
}

proctype Server() {
  do
  :: atomic { nempty(calls[0]) -> execute(0) }
  :: atomic { nempty(calls[1]) -> execute(1) }
  od
}

inline age(i) {
  if
  :: sequence[i] == 0
  :: else ->
       if
       :: silence[i] <= LEASE -> silence[i]++
       :: else
       fi;
#ifdef HAND_OFF_TO_A_DEAD_PROCESS
       /* Only a process that holds the key has a lease. */
       if
       :: leaseLeft[i] > 0 && holds[i] -> leaseLeft[i]--
       :: else
       fi;
#else
       leaseLeft[i]--;
#endif
       if
       :: leaseLeft[i] == 0 -> forget(i)
       :: else
       fi
  fi
}

/* The clock of a process shows the tick, or is one tick late. */
inline show_tick(i) {
  if
  :: true ->
       if :: sentLeft[i] > 0 -> sentLeft[i]-- :: else fi;
       if :: answeredLeft[i] > 0 -> answeredLeft[i]-- :: else fi;
       if :: answeredLeft[i] == 0 -> answeredLate[i] = false :: else fi;
       if :: sentLeft[i] == 0 -> sentLate[i] = false :: else fi
  :: !sentLate[i] && !answeredLate[i] && (sentLeft[i] > 0 || answeredLeft[i] > 0) ->
       sentLate[i] = (sentLeft[i] > 0);
       answeredLate[i] = (answeredLeft[i] > 0)
  fi
}

/* One tick for all clocks. Any number of steps may happen between two ticks. */
proctype Time() {
  do
  :: atomic {
       age(0);
       age(1);
#ifdef ALIVE
       assert(!inFront(0) || silence[0] <= LEASE);
       assert(!inFront(1) || silence[1] <= LEASE);
#endif
       show_tick(0);
       show_tick(1) }
  od
}

init {
  atomic { run Server(); run Time(); run Process(0); run Process(1) }
}
