//! Keeps a job whose status a route serves from replacing the job or the kept status of another principal.

use catga_vocabulary::{Condition, Context, Fault, StagedSend, StreamName};
use prost::Message;

use super::names::{WaitingJob, key};
use crate::base::context::NodeContext;
use crate::command::Commands;
use crate::command::stored::read;

/// The key prefix of the statuses of jobs that have not ended.
pub(crate) const OPEN: &str = "catga.agenda/send-open/";

/// The key prefix of the statuses of jobs that have ended.
pub(crate) const ENDED: &str = "catga.agenda/send-ended/";

/// The fields that a command needs from a status. Their tags must match those of `KeptStatus` in the feature folder
/// `jobs`.
#[derive(Message)]
struct OwnedStatus {
    #[prost(uint64, tag = "4")]
    until_ms: u64,
    #[prost(string, optional, tag = "9")]
    owner: Option<String>,
}

/// Fails if one of the served `sends` has a name that belongs to another principal. Returns the conditions under which
/// none has, since two callers may choose a name at the same time.
pub(crate) async fn check_owners(
    commands: &Commands,
    context: &Context,
    sends: &[StagedSend],
) -> Result<Vec<Condition>, Fault> {
    let mut conditions = Vec::new();
    for send in sends {
        let StagedSend::Send { command, name: Some(name), tenant, .. } = send else { continue };
        if !commands.served_statuses.has(&command.name, name) {
            continue;
        }
        let Some(owner) = owner_of(&commands.node, name, &mut conditions).await? else { continue };
        let is_for_own_tenant = tenant.is_none() || tenant.as_deref() == context.tenant.as_deref();
        if !is_for_own_tenant || context.principal.as_deref() != Some(owner.as_str()) {
            return Err(Fault::invalid(format!(
                "cannot send `{}`: it would replace the job or the status of another caller under the name `{name}`; \
                 put the caller into the name, or use `tx.new_id()`",
                command.name
            )));
        }
    }
    Ok(conditions)
}

/// The principal to whom a route serves the status of `name`. Adds the conditions that this stays so.
async fn owner_of(
    node: &NodeContext,
    name: &str,
    conditions: &mut Vec<Condition>,
) -> Result<Option<String>, Fault> {
    let open_key = StreamName::from_stored([OPEN, name].concat());
    let ended_key = StreamName::from_stored([ENDED, name].concat());
    let send = read_guarded::<WaitingJob>(node, key(name), conditions).await?;
    if let Some(send) = send {
        return Ok(send.into_owner());
    }
    let open = read_guarded::<OwnedStatus>(node, open_key, conditions).await?;
    let ended = read_guarded::<OwnedStatus>(node, ended_key, conditions).await?;
    let kept = ended.filter(|status| status.until_ms > node.host.wall_ms());
    Ok(open.or(kept).and_then(|status| status.owner))
}

/// Reads the record `key`, and adds the condition that it is unchanged.
async fn read_guarded<T: Message + Default>(
    node: &NodeContext,
    key: StreamName,
    conditions: &mut Vec<Condition>,
) -> Result<Option<T>, Fault> {
    let (offset, value) = read::<T>(&*node.journal, &key).await?.unzip();
    conditions.push(Condition::RecordAt { key, offset });
    Ok(value)
}
