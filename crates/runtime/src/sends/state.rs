//! Tells a program what has become of a named send: [`Sends::state`].

use catga_core::saga::StepResult;
use catga_core::{
    Command, Context, EncodedRejection, Failure, Fault, FaultCode, StreamKey, owned_name,
};
use serde::{Deserialize, Serialize};

use super::kept_status::{KeptStatus, SendEnd, ended_key, open_key};
use super::stored::StoredSend;
use super::{SendRuntime, Sends};
use crate::base::context::NodeContext;
use crate::base::failure_events::send_name;
use crate::command::schemas::CommandSchemas;
use crate::command::stored::{read, unreadable};

/// What has become of a named send. `R` is the reply of its command, and `E` the rejection.
///
/// # Example
/// ```
/// # use catga::prelude::*;
/// use catga::SendState;
/// # #[derive(Command, Serialize, Deserialize)]
/// # #[command(name = "export.run", reply = String)]
/// # struct Export { id: u64 }
///
/// # async fn example(node: Node) -> Result<(), Fault> {
/// match node.sends().state::<Export>(&("export", 7)).await? {
///     Some(SendState::Done(link)) => println!("download {link}"),
///     Some(SendState::Pending { .. }) => println!("not ready yet"),
///     _ => println!("there is no such export"),
/// }
/// # Ok(()) }
/// ```
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum SendState<R, E> {
    /// The send is not due yet, is running, or waits for a worker or a retry.
    Pending {
        /// The number of failed attempts.
        attempts: u32,
    },
    /// The handler has replied.
    Done(R),
    /// The handler has rejected the command.
    Rejected(E),
    /// The command is a saga, and has begun. [`Node::saga`](crate::Node::saga) has its further state.
    SagaBegun,
    /// The send is a dead letter, or was one until it was discarded.
    Dead,
    /// The send was removed, or replaced by one that keeps no status. A handler without a `Tx` may still have run.
    Cancelled,
    /// The time of `expires_after` has passed.
    Expired,
}

/// What the journal has under the name of a send.
enum Found {
    Pending { attempts: u32 },
    Ended(KeptStatus),
}

impl Sends<'_> {
    /// What has become of the send `name`, whose command is a `C`.
    ///
    /// After its end, a send is found only for the time of its [`keep_status`](catga_core::SendOptions::keep_status).
    /// The result is `None` after that time, for an unknown name, for the send of another command, and for
    /// a send of another tenant than that of the current call.
    ///
    /// The read is linearizable, and works on any node. With shards, ask the shard whose transaction has made the send.
    /// A reply of an earlier release is upcast by the command's `past_reply`.
    ///
    /// # Errors
    /// When the journal cannot be read, or this release cannot decode the answer. `answer-too-large` if the handler
    /// has answered, but the answer could not be kept.
    pub async fn state<C: Command>(
        self,
        name: &(impl StreamKey + Sync + ?Sized),
    ) -> Result<Option<SendState<C::Reply, C::Error>>, Fault> {
        let name = &send_name(name);
        let tenant = Context::current().tenant;
        match Box::pin(find(self.0, name, C::NAME, tenant.as_deref())).await? {
            None => Ok(None),
            Some(Found::Pending { attempts }) => Ok(Some(SendState::Pending { attempts })),
            Some(Found::Ended(status)) => decode::<C>(name, status).map(Some),
        }
    }
}

/// Finds the send `name` or its kept status, if it belongs to `command` and `tenant`.
async fn find(
    sends: &SendRuntime,
    name: &str,
    command: &str,
    tenant: Option<&str>,
) -> Result<Option<Found>, Fault> {
    let node = &sends.scheduler.node;
    node.check_tenant(tenant)?;
    node.current_journal().await?;
    if let Some(tenant) = tenant
        && let Some(found) =
            find_stored(node, &owned_name(name, tenant), command, Some(tenant)).await?
    {
        return Ok(Some(found));
    }
    // Earlier releases have stored the sends of tenants under the plain name too.
    find_stored(node, name, command, tenant).await
}

async fn find_stored(
    node: &NodeContext,
    name: &str,
    command: &str,
    tenant: Option<&str>,
) -> Result<Option<Found>, Fault> {
    let journal = &*node.journal;
    let is_wanted = |found_command: &str, found_tenant: Option<&str>| {
        found_command == command && found_tenant == tenant
    };

    // The records are read one by one. The loop repeats if the send has begun or ended meanwhile: both change its open
    // status, and a send that has just ended must not look cancelled.
    loop {
        let open = read::<KeptStatus>(journal, &open_key(name)).await?;
        if let Some(StoredSend { record, .. }) = StoredSend::read(journal, name).await? {
            if !is_wanted(&record.command.name, record.context.tenant.as_deref()) {
                return Ok(None);
            }
            return Ok(Some(if record.is_dead_letter() {
                Found::Ended(KeptStatus { end: SendEnd::Dead.into(), ..KeptStatus::default() })
            } else {
                Found::Pending { attempts: record.failures.attempts }
            }));
        }

        let ended = read::<KeptStatus>(journal, &ended_key(name)).await?;
        let open_at = journal.record(&open_key(name)).await?.map(|head| head.offset);
        if open_at != open.as_ref().map(|(offset, _)| *offset) {
            continue;
        }
        let kept = ended.filter(|(_, status)| status.until_ms > node.host.wall_ms());
        let status = open.or(kept).map(|(_, status)| status);
        let wanted = status.filter(|status| is_wanted(&status.command, status.tenant.as_deref()));
        return Ok(wanted.map(Found::Ended));
    }
}

fn decode<C: Command>(
    name: &str,
    status: KeptStatus,
) -> Result<SendState<C::Reply, C::Error>, Fault> {
    let to_fault = |why: String| unreadable(&ended_key(name), why);
    let result = match status.end() {
        SendEnd::Cancelled => return Ok(SendState::Cancelled),
        SendEnd::SagaBegun => return Ok(SendState::SagaBegun),
        SendEnd::Dead => return Ok(SendState::Dead),
        SendEnd::Expired => return Ok(SendState::Expired),
        SendEnd::AnswerLost => return Err(answer_lost(name)),
        SendEnd::Replied => {
            let schemas = CommandSchemas::of::<C>();
            let reply = schemas.reply_of(C::NAME, Some(status.version), &status.answer);
            StepResult::Reply(reply.map_err(to_fault)?)
        }
        SendEnd::Rejected => {
            let code = status.code.map(Into::into);
            StepResult::Rejection(EncodedRejection { payload: status.answer, code })
        }
    };
    match result.answer::<C::Format, C::Reply, C::Error>().map_err(to_fault)? {
        Ok(reply) => Ok(SendState::Done(reply)),
        Err(Failure::Domain(rejection)) => Ok(SendState::Rejected(rejection)),
        Err(Failure::Fault(fault)) => Err(fault),
    }
}

fn answer_lost(name: &str) -> Fault {
    let message = format!(
        "the handler of the send {name} has answered, but its answer exceeds `limits.answer_bytes` or cannot be encoded"
    );
    Fault::new(FaultCode::AnswerTooLarge, message)
}
