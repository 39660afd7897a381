//! The base of fencing tokens. A token is the base plus the offset of its lease's record.
//!
//! The base never falls, so tokens rise. It also keeps them near the wall time in microseconds, so that they still rise
//! where offsets repeat: after a restore, or when a store has lost its last records.

use std::time::Duration;

use catga_core::{Fault, FaultCode, StreamName};
use catga_host::timeout;
use catga_journal::failpoints::Failpoint;
use prost::Message;

use crate::command::commit::Writes;
use crate::command::stored::{encode, read};
use crate::scheduler::Scheduler;

const KEY: &str = "catga.agenda/token-base";

/// How far tokens may lag behind the wall time. Grants conflict with each other only when one raises the base.
const LAG_MAX_US: u64 = 1_000_000;

/// How long a grant waits for the members to confirm the clock, if it can do without.
const CONFIRMATION_WAIT: Duration = Duration::from_millis(300);

#[derive(Clone, Copy, PartialEq, Message)]
struct BaseRecord {
    #[prost(uint64, tag = "1")]
    base: u64,
    #[prost(fixed64, tag = "2")]
    incarnation: u64,
}

/// The base for the grants in `writes`, to which it adds its condition. It delays a renewal by `patience` at most.
pub(super) async fn base(
    scheduler: &Scheduler,
    patience: Duration,
    writes: &mut Writes,
) -> Result<u64, Fault> {
    let node = &scheduler.node;
    let clock = &scheduler.commands.clock;
    let key = StreamName::from_stored(KEY);
    let incarnation = node.journal.incarnation();
    let recorded = read::<BaseRecord>(&*node.journal, &key).await?;
    writes.require(key.clone(), recorded.map(|(offset, _)| offset));
    let former = recorded.map_or(0, |(_, it)| it.base);
    let is_first = recorded.is_none_or(|(_, it)| it.incarnation != incarnation);
    let at =
        |wall_ms: u64| wall_ms.saturating_mul(1000).saturating_sub(node.journal.applied().get().0);
    let mut base = former;
    let lags = is_first || at(node.host.wall_ms()) > former.saturating_add(LAG_MAX_US);
    if lags && !Failpoint::TokenIgnoresClock.is_active() {
        // One clock that is years ahead would outrank all tokens after a restore.
        let wait = if is_first { node.limits.deadline } else { patience.min(CONFIRMATION_WAIT) };
        let _ = timeout(&*node.host, wait, clock.confirm_wall()).await;
        let wall_ms = node.host.wall_ms();
        if clock.is_wall_confirmed(wall_ms) {
            base = former.max(at(wall_ms));
        } else if is_first {
            let message = "the first lease of a journal waits until the members confirm the wall clock of this node; \
                           synchronize the clocks";
            return Err(Fault::new(FaultCode::DependencyUnavailable, message));
        }
    }
    if is_first || base > former {
        writes.put(key, encode(&BaseRecord { base, incarnation }));
    }
    Ok(base)
}
