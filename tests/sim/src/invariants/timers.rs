//! I12: no timer fires early or twice, and none is lost. A send that was replaced or removed does not fire. Each
//! occurrence of a schedule fires once.
//!
//! *Source.* JasperFx/wolverine#1846 and #1272 (timers that fire twice or late). *Observed:* the recorded facts in
//! their order, with the simulated time, which wall clock jumps do not affect. *When:* at the end.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use super::Invariant;
use crate::workload::coverage::Case;
use crate::workload::fulfilment::client::WAIT_MAX_MS;
use crate::workload::fulfilment::messages::{Fact, Recorded};
use crate::{Coverage, Violation};

/// Checks the whole history. No send may still be pending. `error_ms` is by how much wrong wall clocks may have
/// overstated the downtimes of a timer that is pending at some times. After a restore at `restored_ms`, a schedule may have missed
/// more occurrences than it runs.
pub(crate) fn check_timers(
    events: &[Recorded],
    error_ms: impl Fn(RangeInclusive<u64>) -> u64,
    restored_ms: Option<u64>,
    coverage: &mut Coverage,
) -> Result<(), Violation> {
    // The token, the time of arming and the earliest time of each armed alarm.
    let (mut armed, mut last_second) = (BTreeMap::new(), None);
    for event in events {
        let broken = |what: String| Err(Invariant::Timers.broken(format!("{event:?} {what}")));
        let counts = &mut coverage.workload;
        let (since_ms, due_ms) = match event.fact {
            Fact::Armed { token, wait_ms, is_date } => {
                // A dated send fires early if the leader's wall clock is ahead, so its time is not checked.
                let due_ms = if is_date { 0 } else { event.at_ms + wait_ms };
                let replaced = armed.insert(event.id, (token, event.at_ms, due_ms));
                counts.add(Case::ReplacedSend, replaced.iter().len());
                continue;
            }
            Fact::Disarmed => {
                counts.add(Case::ReplacedSend, armed.remove(&event.id).iter().len());
                continue;
            }
            Fact::Scheduled(second) => {
                let is_after_restore = restored_ms.is_some_and(|ms| event.at_ms >= ms);
                let follows = |last| last + 1 == second || is_after_restore && last < second;
                if let Some(last) = last_second.replace(second).filter(|last| !follows(*last)) {
                    return broken(format!("follows the occurrence of second {last}"));
                }
                counts.add(Case::ScheduledSend, 1);
                coverage.evaluated.count(Invariant::Timers);
                continue;
            }
            Fact::Fired(fired) => match armed.remove(&event.id) {
                Some((token, since_ms, due_ms)) if token == fired => (since_ms, due_ms),
                _ => return broken("has fired before, or was replaced or removed".to_owned()),
            },
            Fact::Woke { due_ms } => (due_ms.saturating_sub(WAIT_MAX_MS), due_ms),
            _ => continue,
        };
        let is_alarm = matches!(event.fact, Fact::Fired(_));
        counts.add(if is_alarm { Case::FiredAlarm } else { Case::WokenSaga }, 1);
        coverage.evaluated.count(Invariant::Timers);
        if event.at_ms + error_ms(since_ms..=event.at_ms) < due_ms {
            return broken(format!("is {} ms early", due_ms - event.at_ms));
        }
    }
    match armed.first_key_value() {
        Some((id, (token, ..))) => {
            Err(Invariant::Timers.broken(format!("alarm {id} with the token {token} is lost")))
        }
        None => Ok(()),
    }
}
