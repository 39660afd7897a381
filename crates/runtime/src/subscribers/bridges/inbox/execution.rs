use catga_core::saga::StepResult;
use catga_core::{Context, Due, EncodedCommand, Fault, Offset, StagedSend};
use catga_engine::{IdempotencyKey, RecordedAnswer, Verdict};

use crate::command::admission::PayloadHashes;
use crate::command::catalog::{Handler, Handlers, JoinedError};
use crate::command::commit::{JoinedJob, Writes, changed_meanwhile};
use crate::command::faults::invalid_effect;
use crate::command::sends::ids::check_unused;
use crate::command::sends::{SendOrigin, report_forbidden};

const LOG_TARGET: &str = "catga_runtime::read::bridge::execution";

/// Commits the single effect of a broker message.
pub(crate) struct MessageEffect<'a> {
    pub(crate) handlers: &'a Handlers,
    pub(crate) context: &'a Context,
    /// The seed for the ids of the command's sends.
    pub(crate) origin: &'a str,
    /// The idempotency key of the message, and the hash of its body.
    pub(crate) key: Option<(IdempotencyKey, PayloadHashes)>,
    /// The key of the saga, if the command begins one.
    pub(crate) saga_key: Option<&'a str>,
    /// Additional writes of the effect, such as the offset of the message.
    pub(crate) writes: Writes,
}

impl MessageEffect<'_> {
    /// Makes one attempt at `command`. A command whose handler takes no `Tx` is recorded as a send.
    pub(crate) async fn run(self, command: &EncodedCommand) -> Result<Offset, JoinedError> {
        let entry = self.handlers.catalog.get(&command.name).map_err(Fault::invalid)?;
        if !matches!(entry.handler, Handler::Durable) {
            return Ok(self.commit(Some(command)).await?);
        }
        let Self { handlers, context, origin, key, writes, .. } = self;
        let writes = |answer| {
            if let StepResult::Rejection(error) = answer {
                let command = &*command.name;
                let rejection = (entry.rejection)(&error);
                let correlation_id = context.correlation.as_deref();
                tracing::info!(target: LOG_TARGET,
                    origin,
                    command,
                    rejection,
                    correlation_id,
                    "the handler rejected a message"
                );
                if (entry.is_forbidden)(&error) {
                    report_forbidden(&handlers.commands.node, command);
                }
            }
            Ok(writes.clone())
        };
        let job = JoinedJob { origin, cause: None, writes: &writes };
        handlers.joined[&*command.name].try_joined(&command.payload, context, &job, key).await
    }

    /// Commits the writes, with a send of `command` if there is one.
    pub(super) async fn commit(self, command: Option<&EncodedCommand>) -> Result<Offset, Fault> {
        let Self { handlers, context, origin, key, saga_key, mut writes } = self;
        let commands = &handlers.commands;
        let (key, hashes) = key.map_or_else(Default::default, |(key, hashes)| (Some(key), hashes));
        // Committed as a job, since its id is never retried: the key or the conditions reject a duplicate.
        let job = JoinedJob { origin, cause: None, writes: &|_| Ok(Writes::default()) };
        let mut call = commands.admission.admit("a message", &[], hashes, context).await?;
        (call.key, call.joined) = (key, Some(&job));
        if commands.balancer.is_balanced_follower() {
            commands.forwarder.find_orderer(&mut call).await?;
        }
        if let Some(command) = command {
            let sends = [StagedSend::Send {
                command: command.clone(),
                due: Due::NOW,
                name: None,
                key: saga_key
                    .filter(|_| handlers.catalog.is_saga(&command.name))
                    .map(str::to_owned),
                concurrency: None,
            }];
            check_unused(&*commands.node.journal, context, origin, &sends).await?;
            let id = call.id;
            let origin = origin.to_owned();
            let sender =
                SendOrigin { context, id, origin, is_job: false, cause: None, replaced: None };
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
