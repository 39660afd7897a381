//! Computes the *base* of fencing tokens. A fencing token is a number that grows with each *grant* (acquisition) of a
//! lease, so that an external system can reject a former holder. It is the base plus the offset at which the lease's
//! record was written.
//!
//! Offsets rise and the base never falls, so tokens rise. But offsets repeat after a restore, or when a store has lost
//! its last records. So a grant also raises the base when needed, to keep tokens near the wall time in microseconds.
//! Tokens then rise across a restore too, provided that the wall clocks show a later time than at the last grant before
//! the restore.
//!
//! A journal may also go back unnoticed, as with a snapshot of its volumes. Each node then has a new process or a new
//! leader. So a node's first grant after either always takes the clock.
//!
//! Tokens do not outrun the wall time, since a journal has fewer than one effect each microsecond.

use std::time::Duration;

use catga_host::timeout;
use catga_journal::failpoints::Failpoint;
use catga_vocabulary::{Fault, FaultCode, StreamName};
use prost::Message;

use crate::command::commit::Writes;
use crate::command::stored::{encode, read};
use crate::scheduler::Scheduler;

/// The key of the [`BaseRecord`].
const KEY: &str = "catga.agenda/token-base";

/// How far tokens may lag behind the wall time before a grant raises the base. The base is not raised at every grant,
/// because raising it conflicts with concurrent grants of all other leases.
const LAG_MAX_US: u64 = 1_000_000;

/// How long a grant waits for the other members to confirm that this node's wall clock agrees with theirs. After that,
/// the grant goes on with the recorded base.
const CONFIRMATION_WAIT: Duration = Duration::from_millis(300);

/// The record of the base, which all leases of a journal share.
#[derive(Clone, Copy, PartialEq, Message)]
struct BaseRecord {
    #[prost(uint64, tag = "1")]
    base: u64,
    /// The incarnation of the journal at this write. A restore from a backup changes the incarnation, so a record with
    /// another value came from the backup.
    #[prost(fixed64, tag = "2")]
    incarnation: u64,
}

/// Returns the base for the leases that `writes` acquire. Adds to `writes` the condition that the base's record is
/// unchanged, and a new record if the base changes. After an error, `writes` is unchanged.
///
/// Before raising the base, this waits for the members to confirm the wall clock. It waits at most `wait_max`, since
/// the same effect may have to renew other leases in time. A first grant cannot do without the confirmation.
/// That is the first of an incarnation, and each while the journal `may_have_gone_back` since this node's last one.
///
/// # Errors
/// If the record cannot be read, or if the clock is not confirmed for a first grant.
pub(super) async fn base(
    scheduler: &Scheduler,
    wait_max: Duration,
    may_have_gone_back: bool,
    writes: &mut Writes,
) -> Result<u64, Fault> {
    let node = &scheduler.node;
    let clock = &scheduler.commands.clock;
    let key = StreamName::from_stored(KEY);
    let incarnation = node.journal.incarnation();

    let stored = read::<BaseRecord>(&*node.journal, &key).await?;
    let stored_base = stored.map_or(0, |(_, record)| record.base);
    let is_new_incarnation = stored.is_none_or(|(_, record)| record.incarnation != incarnation);
    let is_first_grant = is_new_incarnation || may_have_gone_back;

    // The base with which a token at the current offset would equal this wall time in microseconds.
    let base_for =
        |wall_ms: u64| wall_ms.saturating_mul(1000).saturating_sub(node.journal.applied().get().0);
    let should_raise =
        is_first_grant || base_for(node.host.wall_ms()) > stored_base.saturating_add(LAG_MAX_US);

    let mut base = stored_base;
    if should_raise && !Failpoint::TokenIgnoresClock.is_active() {
        // Use the wall clock only if the members confirm it. A clock that is years ahead would issue huge tokens. After
        // a restore, the new tokens would come from a correct clock, and be smaller than those.
        let wait = if is_first_grant { wait_max } else { wait_max.min(CONFIRMATION_WAIT) };
        let _ = timeout(&*node.host, wait, clock.confirm_wall()).await;

        let wall_ms = node.host.wall_ms();
        if clock.is_wall_confirmed(wall_ms) {
            base = stored_base.max(base_for(wall_ms));
        } else if is_first_grant {
            let message = "the first lease after a start or an election waits until the members confirm the wall clock \
                           of this node; synchronize the clocks";
            return Err(Fault::new(FaultCode::DependencyUnavailable, message));
        }
    }

    writes.require(key.clone(), stored.map(|(offset, _)| offset));
    if is_new_incarnation || base > stored_base {
        writes.put(key, encode(&BaseRecord { base, incarnation }));
    }
    Ok(base)
}
