//! The record of a lease, and the condition that a lease has a token.

use catga_core::{Condition, Fault, FaultCode, Offset, StreamName};
use prost::Message;

use crate::base::context::NodeContext;
use crate::command::stored::read;

pub(crate) const PREFIX: &str = "catga.agenda/leases/";

/// Keeps the effect that ends all leases of a holder below the size of a command.
const NAME_BYTES_MAX: usize = 255;

/// It exists while the lease is held, and never changes.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct LeaseRecord {
    #[prost(fixed64, tag = "1")]
    pub(crate) holder: u64,
    /// The token is this plus the offset of the record.
    #[prost(uint64, tag = "2")]
    pub(crate) token_base: u64,
    #[prost(string, tag = "3")]
    pub(crate) node: String,
    #[prost(uint64, tag = "4")]
    pub(crate) since_ms: u64,
}

impl LeaseRecord {
    pub(crate) fn key(name: &str) -> StreamName {
        StreamName::from_stored([PREFIX, name].concat())
    }

    pub(crate) fn token(&self, recorded_at: Offset) -> u64 {
        self.token_base.saturating_add(recorded_at.0)
    }
}

/// `name` without the blanks around it.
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

/// The condition that the lease `name` still has `token`.
pub(crate) async fn held_with(
    node: &NodeContext,
    name: &str,
    token: u64,
) -> Result<Condition, Fault> {
    let name = checked_name(name)?;
    let key = LeaseRecord::key(name);
    let current = || async {
        let record = read::<LeaseRecord>(&*node.journal, &key).await?;
        Ok::<_, Fault>(record.map(|(offset, record)| (offset, record.token(offset))))
    };
    let mut held = current().await?;
    if held.is_none_or(|(_, current)| current < token) {
        // This node may only lag.
        node.confirmed_head(node.limits.deadline).await?;
        held = current().await?;
    }
    let why = match held {
        Some((offset, current)) if current == token => {
            return Ok(Condition::RecordAt { key, offset: Some(offset) });
        }
        Some(_) => "it has another token",
        None => "no process holds it",
    };
    let message = format!("the lease `{name}` is not held with the token {token}: {why}");
    Err(Fault::new(FaultCode::LeaseLost, message))
}
