//! Pauses between two rounds of a busy log, until most callers of the last round have sent their next request.
//!
//! A round, which is an entry or a read index, costs the same for any number of callers. If each began at once, it
//! would take only those that arrived during the last one: about a third of the callers that repeat their calls. The
//! pause does not wait for all of them, so that the rest keep the processors busy during the round.

use std::task::{Context, Poll, ready};
use std::time::Duration;

use catga_host::BoxFuture;

use crate::Arrivals;

/// Fewer callers never wait: they are no load.
const CALLERS_MIN: usize = 16;

/// The longest backoff, in pauses that are skipped.
const BACKOFF_MAX: u32 = 1024;

/// Decides when the next round begins.
pub struct Gathering {
    wanted_max: usize,
    pause_max: Duration,
    pause: Option<Pause>,
    /// Doubles with each pause after which the callers stay away, and halves with each other one.
    backoff: u32,
    /// The number of pauses that are still to be skipped.
    skipped: u32,
}

struct Pause {
    wanted: usize,
    timer: BoxFuture<'static, ()>,
}

impl Gathering {
    /// Waits for at most `wanted_max` callers, and for at most `pause_max`.
    pub fn new(wanted_max: usize, pause_max: Duration) -> Self {
        Self { wanted_max, pause_max, pause: None, backoff: 0, skipped: 0 }
    }

    /// Notes the end of a round that `took` this long. `callers` is the number that it has answered plus the number
    /// that were queued just before. No pause is longer than two such rounds.
    pub fn round_ended(
        &mut self,
        callers: usize,
        took: Duration,
        sleep: impl FnOnce(Duration) -> BoxFuture<'static, ()>,
    ) {
        self.pause = None;
        if callers < CALLERS_MIN || took.is_zero() {
            return;
        }
        if self.skipped > 0 {
            self.skipped -= 1;
            return;
        }
        let wanted = (callers * 3 / 4).min(self.wanted_max);
        self.pause = Some(Pause { wanted, timer: sleep((took * 2).min(self.pause_max)) });
    }

    /// Ready when the next round may begin.
    pub fn poll(&mut self, cx: &mut Context<'_>, arrivals: &Arrivals) -> Poll<()> {
        let Some(pause) = &mut self.pause else { return Poll::Ready(()) };
        if arrivals.poll_queued(cx, pause.wanted).is_pending() {
            ready!(pause.timer.as_mut().poll(cx));
        }
        if arrivals.queued() * 2 >= pause.wanted {
            self.backoff /= 2;
        } else {
            self.backoff = (self.backoff * 2 + 2).min(BACKOFF_MAX);
            self.skipped = self.backoff;
        }
        self.pause = None;
        Poll::Ready(())
    }
}

catga_host::debug_fields!(Gathering { backoff, .. });

#[cfg(test)]
mod tests {
    use std::task::Waker;

    use super::*;

    const MS: Duration = Duration::from_millis(1);

    fn may_begin(gathering: &mut Gathering, arrivals: &Arrivals) -> bool {
        gathering.poll(&mut Context::from_waker(Waker::noop()), arrivals).is_ready()
    }

    #[test]
    fn a_round_waits_for_three_quarters_of_many_callers() {
        for (callers, wanted) in [(15, 0), (16, 12), (64, 48), (1000, 128)] {
            let mut gathering = Gathering::new(128, MS);
            let arrivals = Arrivals::default();
            gathering.round_ended(callers, MS, |_| Box::pin(std::future::pending()));
            for _ in 0..wanted {
                assert!(!may_begin(&mut gathering, &arrivals), "{callers} callers");
                arrivals.arrived();
            }
            assert!(may_begin(&mut gathering, &arrivals), "{callers} callers");
        }
    }

    #[test]
    fn pauses_become_rare_if_the_callers_stay_away() {
        let mut gathering = Gathering::new(128, MS);
        let mut pauses = 0_u32;
        for _ in 0..1000 {
            gathering.round_ended(64, MS, |time| {
                assert_eq!(time, MS);
                pauses += 1;
                Box::pin(std::future::ready(()))
            });
            assert!(may_begin(&mut gathering, &Arrivals::default()));
        }
        assert!((2..10).contains(&pauses), "{pauses} pauses");
    }
}
