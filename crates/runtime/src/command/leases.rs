//! Defines the record of a lease, and the condition by which an effect requires that a lease is still held.
//!
//! Each grant of a lease has a *fencing token*, which is higher than the tokens of all earlier grants. A holder passes
//! its token with a write, and the write fails if the lease has been lost meanwhile. [`crate::leases`] acquires, renews
//! and ends leases.

use catga_vocabulary::{Condition, Fault, FaultCode, Offset, StreamName};
use prost::Message;

use crate::base::context::NodeContext;
use crate::command::stored::read;

/// The key of a lease's record is this prefix, followed by the name of the lease.
pub(crate) const PREFIX: &str = "catga.agenda/leases/";

/// The maximum length of a lease's name. All leases of a holder are ended in a single effect, which names each of them.
/// This limit keeps that effect below the maximum size of a command.
const NAME_BYTES_MAX: usize = 255;

/// The record of a lease. It exists while the lease is held, and never changes, so its offset identifies one grant.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct LeaseRecord {
    /// The id of the process that holds the lease.
    #[prost(fixed64, tag = "1")]
    pub(crate) holder: u64,
    /// The fencing token is this base plus the offset of the record.
    #[prost(uint64, tag = "2")]
    pub(crate) token_base: u64,
    /// The name of the holder's node.
    #[prost(string, tag = "3")]
    pub(crate) node: String,
    /// The wall time at which the holder acquired the lease.
    #[prost(uint64, tag = "4")]
    pub(crate) since_ms: u64,
}

/// The grant by which a lease is currently held.
#[derive(Clone, Copy)]
struct CurrentGrant {
    recorded_at: Offset,
    token: u64,
}

impl LeaseRecord {
    /// The key of the record of the lease `name`.
    pub(crate) fn key(name: &str) -> StreamName {
        StreamName::from_stored([PREFIX, name].concat())
    }

    /// The fencing token of the lease, given the offset at which this record was written.
    pub(crate) fn token(&self, recorded_at: Offset) -> u64 {
        self.token_base.saturating_add(recorded_at.0)
    }
}

/// Validates the name of a lease, and returns it without the whitespace around it.
pub(crate) fn checked_name(name: &str) -> Result<&str, Fault> {
    match name.trim() {
        "" => Err(Fault::invalid("the name of a lease is empty")),
        name if name.len() > NAME_BYTES_MAX => Err(Fault::invalid(format!(
            "the name of a lease has {} bytes, and the limit is {NAME_BYTES_MAX}",
            name.len()
        ))),
        name => Ok(name),
    }
}

/// Returns a condition that lets an effect commit only while the lease `name` is still held with `token`.
///
/// # Errors
/// `LeaseLost` if the lease is not held with that token now. Also when the name is invalid, or a read fails.
pub(crate) async fn held_condition(
    node: &NodeContext,
    name: &str,
    token: u64,
) -> Result<Condition, Fault> {
    let name = checked_name(name)?;
    node.copied.admit_lease(name)?;
    let key = LeaseRecord::key(name);
    let read_grant = || async {
        let stored = read::<LeaseRecord>(&*node.journal, &key).await?;
        let grant = stored.map(|(recorded_at, record)| CurrentGrant {
            recorded_at,
            token: record.token(recorded_at),
        });
        Ok::<_, Fault>(grant)
    };

    let mut current = read_grant().await?;
    if current.is_none_or(|grant| grant.token < token) {
        // This node sees no grant, or an older one than the caller's (tokens only rise). It may not have applied the
        // caller's grant yet. Catch up, and read again.
        node.confirmed_head(node.limits.deadline).await?;
        current = read_grant().await?;
    }

    let why = match current {
        Some(grant) if grant.token == token => {
            return Ok(Condition::RecordAt { key, offset: Some(grant.recorded_at) });
        }
        Some(_) => "it has another token",
        None => "no process holds it",
    };
    let message = format!("the lease `{name}` is not held with the token {token}: {why}");
    Err(Fault::new(FaultCode::LeaseLost, message))
}
