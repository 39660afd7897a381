//! Runs one attempt at an item of background work, such as the delivery of an event to a subscriber.
//!
//! [`Work::attempt`] runs the program's code with a time limit, and catches its panic. While the code runs, an
//! [`Attempt`] guard exists, which lets the supervisor notice code that hangs. After a crash of the process, the
//! attempt is also noted in a file before it begins, so that [`suspects`](super::suspects) can find an item that causes
//! the crashes.
//!
//! A *suspect* is an item that was running during an earlier crash. Items that were running during two or more crashes
//! take *turns*: they run one at a time, so that the next crash points to just one of them.

use std::hash::{Hash, Hasher};
use std::time::Duration;

use catga_host::timeout;
use catga_vocabulary::CatchPanic;
use xxhash_rust::xxh3::Xxh3Default;

use super::Work;
use super::suspects::{Noted, Suspicion};
use crate::base::race::unless;
use crate::base::retry_hints::text::TIMED_OUT;
use crate::base::stored_texts::QUOTE;

/// The longest time for which a suspect keeps the other suspects waiting. A step may run for hours, and the others must
/// not wait for its end.
const TURN_MAX: Duration = Duration::from_secs(10);

/// An attempt that is running. Dropping it ends the attempt, and proves that the attempt has not crashed the process.
#[derive(Debug)]
#[must_use = "the attempt ends when this is dropped"]
pub(crate) struct Attempt {
    work: Work,
    /// The attempt's note in the crash-detection file; `None` if it needs no note.
    noted: Option<Noted>,
    /// True if the program allows the attempt to take longer than `limits.stall_wait`.
    is_long: bool,
    /// The number under which [`Ages`](super::ages::Ages) tracks the attempt's age; `None` while the attempt is
    /// [resting](Self::set_resting).
    group: Option<u64>,
}

/// Why the supervisor has ended or refused an attempt, which therefore has no result.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Interrupted {
    #[error("{text} {0:?} (`limits.attempt_timeout`)", text = TIMED_OUT)]
    TimedOut(Duration),
    #[error("the attempt panicked{mark}{0}", mark = QUOTE)]
    Panicked(String),
    /// The attempt did not begin, because the process has ended during this many earlier attempts at the item. The item
    /// should be retried only if an operator asks for it.
    #[error(
        "the process has ended during each of the last {0} attempts, as after a stack overflow, an abort or a lack \
         of memory"
    )]
    Crashed(u16),
}

impl Work {
    /// Runs the program's `code` for `item`, and catches its panic. If an operator has started the node with
    /// `CATGA_HOLD_JOBS=true` and safe mode stops this work, the call waits forever instead.
    ///
    /// `item` must have the same hash after a restart, because crashes are counted by that hash.
    ///
    /// # Errors
    /// When the code panics or exceeds `time_limit`, or when earlier attempts at `item` have crashed the process too
    /// often.
    pub(crate) async fn attempt<T>(
        &self,
        item: impl Hash,
        time_limit: Duration,
        code: impl Future<Output = T>,
    ) -> Result<T, Interrupted> {
        let (_attempt, pass_turn) = self.admit_suspected(self.suspicion(item)).await?;
        let running = timeout(&*self.0.supervisor.host, time_limit, CatchPanic::new(code));
        match unless(pass_turn, running).await.expect("passing the turn never ends") {
            Ok(done) => done.map_err(Interrupted::Panicked),
            Err(_) => Err(Interrupted::TimedOut(time_limit)),
        }
    }

    /// Begins an attempt like [`attempt`](Self::attempt), but leaves it to the caller to run the code.
    ///
    /// The caller must poll the returned future while the code runs. That future never ends. Its purpose is to pass the
    /// turn to the next suspect after [`TURN_MAX`], if `item` is a suspect that has taken a turn.
    pub(crate) fn admit(
        &self,
        item: impl Hash,
    ) -> impl Future<Output = Result<(Attempt, impl Future<Output = ()> + Send), Interrupted>> + Send
    {
        self.admit_suspected(self.suspicion(item))
    }

    /// Waits until an attempt may begin, and begins it. Returns the same as [`admit`](Self::admit).
    async fn admit_suspected(
        &self,
        suspicion: Option<Suspicion>,
    ) -> Result<(Attempt, impl Future<Output = ()> + Send), Interrupted> {
        let supervisor = &*self.0.supervisor;
        if self.is_in_safe_mode() {
            // Wait forever: safe mode lasts until the process ends.
            std::future::pending::<()>().await;
        }

        let turn = supervisor.suspects.turn(suspicion).await;
        let pass_turn = async move {
            // The turn is dropped after the sleep, or earlier if the attempt ends and drops this future.
            if let Some(_turn) = turn {
                supervisor.host.sleep(TURN_MAX).await;
            }
            std::future::pending::<()>().await;
        };
        Ok((self.begin_suspected(suspicion)?, pass_turn))
    }

    /// Begins an attempt at `item`, which lasts until the result is dropped. This is for code that cannot be
    /// interrupted, such as a fold. The attempt begins at once, even in safe mode or if another suspect has
    /// its turn.
    pub(crate) fn begin(&self, item: impl Hash) -> Result<Attempt, Interrupted> {
        self.begin_suspected(self.suspicion(item))
    }

    /// Writes the note of the attempt if there is a `suspicion`, and starts to watch the attempt.
    fn begin_suspected(&self, suspicion: Option<Suspicion>) -> Result<Attempt, Interrupted> {
        let suspects = &self.0.supervisor.suspects;
        let noted = suspicion.map(|suspicion| suspects.note(suspicion)).transpose()?;
        let mut attempt = self.watch(None);
        attempt.noted = noted;
        Ok(attempt)
    }

    /// Watches one part of an attempt, such as a step of a saga, until the result is dropped. No crash is counted for
    /// it.
    ///
    /// The part counts as stalled after `limits.stall_wait`, or after `patience` if that is longer. A `Work` stores
    /// only a single patience, so all calls on it that pass `Some` must pass the same value.
    pub(crate) fn watch(&self, patience: Option<Duration>) -> Attempt {
        let is_long = patience.is_some();
        let mut group = None;
        self.change(|progress| {
            progress.attempts_running += 1;
            progress.restart_ageing(is_long, &mut group);
            if let Some(patience) = patience {
                progress.grace = patience.saturating_sub(self.0.supervisor.stall_wait);
            }
        });
        Attempt { work: self.clone(), noted: None, is_long, group }
    }

    /// Decides whether the attempt at `item` needs a note in the crash-detection file. If the previous process did not
    /// crash, no note is needed, and `item` is not even hashed.
    fn suspicion(&self, item: impl Hash) -> Option<Suspicion> {
        if !self.0.supervisor.suspects.follows_crash() {
            return None;
        }
        self.suspicion_of(&|hasher| item.hash(hasher))
    }

    /// The non-generic part of [`suspicion`](Self::suspicion), which is compiled only once.
    #[cold]
    fn suspicion_of(&self, hash_item: &dyn Fn(&mut Xxh3Default)) -> Option<Suspicion> {
        let mut hasher = Xxh3Default::new();
        (self.0.kind.word(), &self.0.name).hash(&mut hasher);
        hash_item(&mut hasher);
        self.0.supervisor.suspects.suspicion(&self.0.probation, hasher.finish())
    }
}

impl Attempt {
    /// Notes that one of several parts of the attempt is done. This resets the attempt's age to zero, and counts as
    /// progress of its `Work`.
    pub(crate) fn advanced(&mut self) {
        self.work.advance(|progress| progress.restart_ageing(self.is_long, &mut self.group));
    }

    /// Sets whether the attempt is only waiting for another application. It cannot crash the process meanwhile, so a
    /// crash during that wait is not counted against its item.
    pub(crate) fn set_harmless(&self, is_harmless: bool) {
        if let Some(noted) = self.noted {
            self.work.0.supervisor.suspects.set_harmless(noted, is_harmless);
        }
    }

    /// Sets whether the attempt is *resting*: only waiting for parts that are [watched](Work::watch) separately. The
    /// age of a resting attempt is not tracked, and restarts from zero when the rest ends.
    pub(crate) fn set_resting(&mut self, is_resting: bool) {
        let was_resting = self.group.is_none();
        if is_resting == was_resting {
            return;
        }
        self.work.change(|progress| {
            if is_resting {
                progress.stop_ageing(self.is_long, &mut self.group);
            } else {
                progress.restart_ageing(self.is_long, &mut self.group);
            }
        });
    }
}

impl Drop for Attempt {
    fn drop(&mut self) {
        self.work.change(|progress| {
            progress.attempts_running -= 1;
            progress.stop_ageing(self.is_long, &mut self.group);
        });
        if let Some(noted) = self.noted {
            self.work.0.supervisor.suspects.clear(noted);
        }
    }
}
