//! Searches a linearization of concurrent calls.
//!
//! The algorithm of Wing and Gong ("Testing and verifying concurrent objects", JPDC 1993) with the
//! linked list and the cache of Lowe ("Testing for linearizability", Concurrency and Computation
//! 2017): each pair of a set of linearized calls and the state after them is tried once. Horn and
//! Kroening ("Faster linearizability checking via P-compositionality", FORTE 2015) describe the
//! same form. Two additions: a read that fits is linearized immediately and never moved, and for
//! objects where no call takes effect twice, the set omits calls without a response.
//!
//! A call without a response may be linearized at any time after its invocation, or never.

use std::collections::HashSet;

use crate::Model;

/// A call with its times and response.
#[derive(Clone, Debug)]
pub struct TimedCall<C, A> {
    /// Time of the invocation.
    pub invoked: u64,
    /// Time and response; `None` if the outcome is unknown.
    pub answered: Option<(u64, A)>,
    /// The call with its arguments.
    pub call: C,
}

/// Result of a search.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Search {
    /// A linearization, as indices of the calls. Missing calls were never executed.
    Linearizable(Vec<usize>),
    /// There is no linearization.
    NotLinearizable {
        /// The longest partial linearization.
        linearized: Vec<usize>,
        /// The call whose response is impossible after it.
        stuck: usize,
    },
    /// The search exceeded its limit.
    LimitExceeded,
}

/// An invocation or a return. The list holds the entries of calls not yet linearized, sorted by time.
#[derive(Clone, Copy)]
struct Entry {
    call: usize,
    is_return: bool,
}

struct Linearized<S> {
    call: usize,
    before: S,
    /// True if backtracking need not try an alternative to this call.
    is_final: bool,
}

struct List {
    entries: Vec<Entry>,
    next: Vec<usize>,
    prev: Vec<usize>,
    /// Index of the invocation and the return of each call.
    indices: Vec<(usize, Option<usize>)>,
}

impl List {
    fn new<C, A>(calls: &[TimedCall<C, A>]) -> Self {
        let mut timed = Vec::with_capacity(calls.len() * 2);
        for (index, one) in calls.iter().enumerate() {
            // At equal times invocations come first, because the calls are concurrent.
            timed.push((one.invoked, false, index));
            timed.extend(one.answered.as_ref().map(|(at, _)| (*at, true, index)));
        }
        timed.sort_unstable();
        let entries: Vec<_> =
            timed.iter().map(|&(_, is_return, call)| Entry { call, is_return }).collect();
        let mut indices = vec![(0, None); calls.len()];
        for (at, entry) in entries.iter().enumerate() {
            match entry.is_return {
                false => indices[entry.call].0 = at,
                true => indices[entry.call].1 = Some(at),
            }
        }
        // The last element is the sentinel of the circular list.
        let len = entries.len();
        let next = (0..len).map(|at| at + 1).chain([0]).collect();
        let prev = (0..len).map(|at| at.checked_sub(1).unwrap_or(len)).chain([len.max(1) - 1]);
        Self { entries, next, prev: prev.collect(), indices }
    }

    fn first(&self) -> usize {
        self.next[self.entries.len()]
    }

    fn remove(&mut self, call: usize) {
        let (call, returned) = self.indices[call];
        for at in [Some(call), returned].into_iter().flatten() {
            let (prev, next) = (self.prev[at], self.next[at]);
            self.next[prev] = next;
            self.prev[next] = prev;
        }
    }

    fn reinsert(&mut self, call: usize) {
        let (call, returned) = self.indices[call];
        for at in [returned, Some(call)].into_iter().flatten() {
            let (prev, next) = (self.prev[at], self.next[at]);
            self.next[prev] = at;
            self.prev[next] = at;
        }
    }
}

/// Searches a linearization of `calls` in at most `limit` steps.
pub fn search<M: Model>(model: &M, calls: &[TimedCall<M::Call, M::Answer>], limit: u64) -> Search {
    let mut list = List::new(calls);
    let mut open = calls.iter().filter(|one| one.answered.is_some()).count();
    let mut bits = vec![0u64; calls.len().div_ceil(64)];
    let (mut state, mut linearized) = (model.begin(), Vec::<Linearized<M::State>>::new());
    let mut tried: HashSet<(Vec<u64>, M::State)> = HashSet::new();
    let (mut furthest, mut stuck) = (Vec::new(), None);
    let (mut at, mut attempts) = (list.first(), 0u64);
    while open > 0 {
        let entry = list.entries.get(at).copied();
        if let Some(Entry { call: index, is_return: false }) = entry {
            attempts += 1;
            if attempts > limit {
                return Search::LimitExceeded;
            }
            let one = &calls[index];
            let answer = one.answered.as_ref().map(|(_, answer)| answer);
            let after = model.step(&state, &one.call, answer);
            // A call without a response that changes nothing can be omitted.
            if let Some(after) = after.filter(|after| answer.is_some() || *after != state) {
                // A read that fits can always come next, because it changes nothing.
                let is_final = answer.is_some_and(|answer| model.only_reads(&one.call, answer));
                let bit = cached_bit::<M, _, _>(index, one);
                bits[index / 64] ^= bit;
                if is_final || tried.insert((bits.clone(), after.clone())) {
                    let before = std::mem::replace(&mut state, after);
                    linearized.push(Linearized { call: index, before, is_final });
                    open -= usize::from(answer.is_some());
                    list.remove(index);
                    at = list.first();
                    continue;
                }
                bits[index / 64] ^= bit;
            }
            at = list.next[at];
            continue;
        }
        // A return whose call is not linearized, or the end of the list: backtrack.
        if let Some(entry) = entry
            && (stuck.is_none() || linearized.len() > furthest.len())
        {
            (furthest, stuck) = (linearized.iter().map(|one| one.call).collect(), Some(entry.call));
        }
        at = loop {
            let Some(Linearized { call: index, before, is_final }) = linearized.pop() else {
                return Search::NotLinearizable {
                    linearized: furthest,
                    stuck: stuck.unwrap_or_default(),
                };
            };
            state = before;
            bits[index / 64] ^= cached_bit::<M, _, _>(index, &calls[index]);
            open += usize::from(calls[index].answered.is_some());
            list.reinsert(index);
            if !is_final {
                break list.next[list.indices[index].0];
            }
        };
    }
    Search::Linearizable(linearized.into_iter().map(|one| one.call).collect())
}

/// Returns the bit of a call in the set of linearized calls, or zero if the set omits it.
fn cached_bit<M: Model, C, A>(index: usize, one: &TimedCall<C, A>) -> u64 {
    u64::from(one.answered.is_some() || !M::ONCE) << (index % 64)
}
