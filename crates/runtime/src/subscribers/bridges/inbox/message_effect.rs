//! Runs the command of an inbox's message. The same effect records that the message is done, by storing its idempotency
//! key or the next offset of its partition.
//!
//! A handler with a `Tx` runs at once, and the writes of the inbox join the handler's effect. Any other command, such
//! as a saga, is recorded as a job, which the scheduler runs later. So is a row with options, such as a delay,
//! whatever its handler is.

use catga_engine::{IdempotencyKey, RecordedAnswer, Verdict};
use catga_vocabulary::saga::StepResult;
use catga_vocabulary::{Context, Due, EncodedCommand, Fault, Offset, SendPolicy, StagedSend};

use super::row_options::apply_row_options;
use crate::command::admission::PayloadHashes;
use crate::command::catalog::{Handler, Handlers, JoinedError};
use crate::command::commit::{JoinedWork, Writes, changed_meanwhile};
use crate::command::faults::invalid_effect;
use crate::command::jobs::JobOrigin;
use crate::command::jobs::ids::check_unused;
use crate::command::jobs::names::{check_replaced, give_owners};
use crate::command::jobs::owners::check_owners;

/// Follows the text of a rejection of the kind `Forbidden` or `Unauthenticated`.
const NO_GRANTS: &str = " (a message has no grants and no credential: see `Inbox::principal`)";

/// Everything that the effect of a message needs, apart from the command. It is used for one attempt.
pub(super) struct MessageEffect<'a> {
    pub(super) handlers: &'a Handlers,
    pub(super) context: &'a Context,
    /// The text from which the ids of the command's jobs derive.
    pub(super) origin: &'a str,
    /// The idempotency key of the message, and the hashes that are recorded with it.
    pub(super) key: Option<(IdempotencyKey, PayloadHashes)>,
    /// The key of the saga, if the command begins one.
    pub(super) saga_key: Option<&'a str>,
    /// The options as JSON, if the message is a row with options.
    pub(super) row_options: Option<&'a str>,
    /// The retries and the timeout of the inbox.
    pub(super) policy: SendPolicy,
    /// Additional writes of the effect, such as the offset of the message.
    pub(super) writes: Writes,
}

/// Takes the text of a rejection that the inbox does not ignore. It returns the writes to commit with the rejection, or
/// a fault if nothing must be committed.
pub(super) type OnRejection<'a> = &'a (dyn Fn(String) -> Result<Writes, Fault> + Sync);

impl MessageEffect<'_> {
    /// Makes one attempt at `command`, and returns the offset of the effect.
    pub(super) async fn run(
        self,
        command: &EncodedCommand,
        on_rejection: OnRejection<'_>,
    ) -> Result<Offset, JoinedError> {
        let entry = self.handlers.catalog.get(&command.name).map_err(Fault::invalid)?;
        if !matches!(entry.handler, Handler::Durable) || self.row_options.is_some() {
            return Ok(self.commit(Some(command)).await?);
        }

        let Self { handlers, context, origin, key, policy, writes, .. } = self;
        let mut context = context.clone();
        context.deadline = policy.attempt_timeout;
        let context = &context;
        let writes_for_answer = |answer| {
            let mut writes = writes.clone();
            let StepResult::Rejection(error) = answer else { return Ok(writes) };
            let mut rejection = (entry.rejection)(&error);
            if (entry.is_forbidden)(&error) {
                rejection.push_str(NO_GRANTS);
            }
            if policy.ignores_rejection {
                let command = &*command.name;
                let correlation_id = context.correlation.as_deref();
                tracing::info!(
                    origin,
                    command,
                    rejection,
                    correlation_id,
                    "the handler rejected a message"
                );
                return Ok(writes);
            }
            writes.append(on_rejection(match &error.code {
                Some(code) => format!("rejected as `{code}`: {rejection}"),
                None => format!("rejected: {rejection}"),
            })?);
            Ok(writes)
        };
        let work = JoinedWork { origin, cause: None, writes: &writes_for_answer };
        let handler = &handlers.joined[&*command.name];
        handler.try_joined(&command.payload, context, &work, key).await
    }

    /// Commits the writes without running a handler, and returns the offset of the effect. If there is a `command`, the
    /// effect also records it as a job.
    pub(super) async fn commit(self, command: Option<&EncodedCommand>) -> Result<Offset, Fault> {
        let Self { handlers, context, origin, key, saga_key, row_options, policy, mut writes } =
            self;
        let commands = &handlers.commands;
        let (key, hashes) = key.unzip();
        let hashes = hashes.unwrap_or_default();

        // Mark the call as a work item: like an item, and unlike a caller's command, it is never retried under the same
        // `MessageId`. A duplicate effect is rejected by the idempotency key, or by the conditions of the writes.
        let work = JoinedWork { origin, cause: None, writes: &|_| Ok(Writes::default()) };
        let mut call = commands.admission.admit("a message", &[], hashes, context).await?;
        call.key = key;
        call.joined = Some(&work);
        if commands.balancer.is_balanced_follower() {
            commands.forwarder.find_orderer(&mut call).await?;
        }

        if let Some(command) = command {
            let is_saga = handlers.catalog.is_saga(&command.name);
            let mut sends = vec![StagedSend::Send {
                command: command.clone(),
                due: Due::NOW,
                name: None,
                key: if is_saga { saga_key.map(str::to_owned) } else { None },
                concurrency: None,
                policy,
                or_else: None,
                schedule: None,
                tenant: None,
            }];
            let mut replaced = None;
            if let Some(json) = row_options {
                apply_row_options(json, commands.node.host.wall_ms(), &mut sends[0])?;
                if commands.node.has_tenants() {
                    writes.conditions.extend(
                        Box::pin(give_owners(&commands.node, context, &mut sends, None)).await?,
                    );
                }
                writes.conditions.extend(Box::pin(check_owners(commands, context, &sends)).await?);
                replaced =
                    Some(Box::pin(check_replaced(&commands.node, context, &sends, None)).await?);
            }
            // Fail if the id of the job is already in use. The inbox remembers message ids only for a limited time, so
            // an earlier message may have had the same id, and hence the same `origin`.
            check_unused(&*commands.node.journal, context, origin, &sends).await?;

            let sender = JobOrigin {
                context,
                id: call.id,
                origin: origin.to_owned(),
                is_joined: false,
                cause: None,
                replaced: replaced.as_ref(),
            };
            writes.append(commands.send_writes(&sends, &sender)?);
        }

        let mut effect =
            commands.committer.effect(&call, context, RecordedAnswer::None, Vec::new(), Vec::new());
        writes.join(&mut effect);
        let pending = commands.committer.propose(&mut call, effect)?;
        match commands.committer.wait_for_verdict(&mut call, pending).await?.verdict {
            Verdict::Counted { offset } | Verdict::Duplicate { of: offset } => Ok(offset),
            Verdict::Conflict { .. } => Err(changed_meanwhile()),
            Verdict::Invalid(why) => {
                let fault = invalid_effect(call.id, call.key.as_ref(), why);
                commands.ids.check_expired(call.id, &fault);
                Err(fault)
            }
        }
    }
}
