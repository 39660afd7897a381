//! Computes the base of fencing tokens. The token of a lease is this base plus the offset of the lease's record.
//!
//! Offsets rise and the base never falls, so tokens rise. But offsets repeat after a restore, or when a store has lost
//! its last records. So a grant also raises the base when needed, to keep tokens near the wall time in microseconds.
//! Tokens then rise across a restore too, provided that the clocks have passed the time of the last grant.

use std::time::Duration;

use catga_core::{Fault, FaultCode, StreamName};
use catga_host::timeout;
use catga_journal::failpoints::Failpoint;
use prost::Message;

use crate::command::commit::Writes;
use crate::command::stored::{encode, read};
use crate::scheduler::Scheduler;

/// The key of the [`BaseRecord`].
const KEY: &str = "catga.agenda/token-base";

/// How far tokens may lag behind the wall time before a grant raises the base. Grants of different leases conflict with
/// each other only when one of them raises the base.
const LAG_MAX_US: u64 = 1_000_000;

/// How long a grant waits for the members to confirm the wall clock, if it may also keep the recorded base.
const CONFIRMATION_WAIT: Duration = Duration::from_millis(300);

/// The record of the base, which all leases of a journal share.
#[derive(Clone, Copy, PartialEq, Message)]
struct BaseRecord {
    #[prost(uint64, tag = "1")]
    base: u64,
    /// The incarnation of the journal at this write. After a restore, it shows that the base is from the backup.
    #[prost(fixed64, tag = "2")]
    incarnation: u64,
}

/// Returns the base for the leases that `writes` acquire. Adds the condition that the recorded base is unchanged, and
/// the new record if the base changes.
///
/// The same effect may renew other leases, so this waits at most `wait_max` for the members to confirm the wall clock.
/// Only the first grant of an incarnation cannot do without the confirmation, and waits for up to `limits.deadline`.
///
/// # Errors
/// If the record cannot be read, or if the clock is not confirmed for the first grant of an incarnation.
pub(super) async fn base(
    scheduler: &Scheduler,
    wait_max: Duration,
    writes: &mut Writes,
) -> Result<u64, Fault> {
    let node = &scheduler.node;
    let clock = &scheduler.commands.clock;
    let key = StreamName::from_stored(KEY);
    let incarnation = node.journal.incarnation();

    let stored = read::<BaseRecord>(&*node.journal, &key).await?;
    writes.require(key.clone(), stored.map(|(offset, _)| offset));
    let stored_base = stored.map_or(0, |(_, record)| record.base);
    let is_first_grant = stored.is_none_or(|(_, record)| record.incarnation != incarnation);

    // The base with which a token at the current offset would equal this wall time in microseconds.
    let base_for =
        |wall_ms: u64| wall_ms.saturating_mul(1000).saturating_sub(node.journal.applied().get().0);
    let should_raise =
        is_first_grant || base_for(node.host.wall_ms()) > stored_base.saturating_add(LAG_MAX_US);

    let mut base = stored_base;
    if should_raise && !Failpoint::TokenIgnoresClock.is_active() {
        // The members must confirm the clock. One clock that is years ahead would issue tokens that are greater than
        // all the tokens after a later restore.
        let wait =
            if is_first_grant { node.limits.deadline } else { wait_max.min(CONFIRMATION_WAIT) };
        let _ = timeout(&*node.host, wait, clock.confirm_wall()).await;

        let wall_ms = node.host.wall_ms();
        if clock.is_wall_confirmed(wall_ms) {
            base = stored_base.max(base_for(wall_ms));
        } else if is_first_grant {
            let message = "the first lease of a journal waits until the members confirm the wall clock of this node; \
                           synchronize the clocks";
            return Err(Fault::new(FaultCode::DependencyUnavailable, message));
        }
    }

    if is_first_grant || base > stored_base {
        writes.put(key, encode(&BaseRecord { base, incarnation }));
    }
    Ok(base)
}
