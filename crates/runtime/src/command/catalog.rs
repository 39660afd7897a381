//! The handlers of commands by name, for commands that come from the journal.

use std::any::type_name;
use std::future::poll_fn;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::pin;
use std::sync::{Arc, LazyLock};

use bytes::Bytes;
use catga_core::saga::{Driver, SagaInfo, StepResult};
use catga_core::sorted::VecMap;
use catga_core::{
    Context, CurrentCall, Decryption, Dispatch, DomainError, EncodedCommand, EncodedRejection,
    Envelope, Failure, Fault, Format, Handle, Journalled, Offset, RejectionKind, Request, Reread,
    Slot, encoded, panic_message,
};
use catga_engine::IdempotencyKey;
use catga_host::BoxFuture;

use super::schemas::{CommandSchemas, reply_since};
use super::stored::StoredCommand;
use crate::base::context::NodeContext;
use crate::base::job_error::JobError;
use crate::base::message_type::without_path;
use crate::base::stored_texts::{COMPENSATION, QUOTE};
use crate::base::typed_json;
use crate::command::Commands;
use crate::command::admission::PayloadHashes;
use crate::command::commit::JoinedJob;
use crate::command::releases::peer_fields::check_input;
use crate::command::releases::renamed_fields::{Reader, field_in_doubt};
use crate::command::sends::CurrentJob;
use crate::command::views::Views;
use crate::{Finding, FindingCode};

/// The result of one attempt at a send or a step.
pub(crate) type AttemptResult = Result<StepResult, JobError>;

/// Runs a handler that takes a `Tx`, and commits other writes in the same effect.
pub(crate) trait JoinedHandler: Send + Sync + 'static {
    /// Returns the offset of the effect. After an error, the effect may still be recorded.
    fn try_joined<'a>(
        &'a self,
        payload: &'a Bytes,
        context: &'a Context,
        joined: &'a JoinedJob<'a>,
        key: Option<(IdempotencyKey, PayloadHashes)>,
    ) -> BoxFuture<'a, Result<Offset, JoinedError>>;
}

/// Why a joined command has no effect: a fault, or the text of a rejection that is not recorded.
pub(crate) type JoinedError = Failure<String>;

pub(crate) type JoinedHandlers = VecMap<&'static str, Box<dyn JoinedHandler>>;

/// Runs a handler once the views of its service have reached the offset.
type RunPlain =
    dyn Fn(Bytes, Context, Offset, CurrentJob) -> BoxFuture<'static, AttemptResult> + Send + Sync;
type StartSaga = dyn Fn(Bytes, SagaInfo) -> Driver + Send + Sync;

pub(crate) enum Handler {
    /// Runs through a [`JoinedHandler`], which is registered once the journal is open.
    Durable,
    Plain(Box<RunPlain>),
    Saga(SagaHandler),
    /// Runs in another application.
    Imported(ImportedHandler),
}

/// Encodes a reply from the JSON of an operator.
type ReplyFromJson = fn(&str) -> Result<Bytes, Fault>;

/// The shard that runs a command, unless that is this application. It gets no payload if that is unreadable.
type ShardOfPayload = dyn Fn(Option<&[u8]>) -> Option<String> + Send + Sync;

pub(crate) struct ImportedHandler {
    /// For shards, the name of all together.
    pub(crate) application: String,
    reply_from_json: ReplyFromJson,
}

struct ShardedHandler {
    callee: Box<ShardOfPayload>,
    reply_from_json: ReplyFromJson,
}

pub(crate) struct SagaHandler {
    pub(crate) start: Box<StartSaga>,
    /// The views of its service, which `saga.run` may read.
    pub(crate) views: Views,
    /// The name of the format of the results of `saga.run`.
    call_format: &'static str,
}

pub(crate) struct CatalogEntry {
    pub(crate) handler: Handler,
    sharded: Option<ShardedHandler>,
    rust_name: &'static str,
    /// The name of the format of the command and its answers.
    format: &'static str,
    pub(crate) schemas: CommandSchemas,
    /// Caches [`reply_since`], which iterates over all past versions.
    pub(crate) reply_since: LazyLock<u32>,
    check: fn(&[u8]) -> Result<(), String>,
    reread: Reader,
    pub(crate) reread_reply: Reader,
    pub(crate) reread_rejection: Reader,
    /// Describes an encoded rejection.
    pub(crate) rejection: fn(&EncodedRejection) -> String,
    /// The code of an encoded rejection.
    pub(crate) rejection_code: fn(&EncodedRejection) -> Option<&'static str>,
    /// True if an encoded rejection is of the kind `Forbidden`.
    pub(crate) is_forbidden: fn(&EncodedRejection) -> bool,
    /// Encodes a command from the JSON of an operator.
    pub(crate) from_json: fn(&str) -> Result<EncodedCommand, Fault>,
}

impl CatalogEntry {
    pub(crate) fn is_sharded(&self) -> bool {
        self.sharded.is_some()
    }

    /// Reports a `command` that is neither the type of the handler, nor a copy or another version of it.
    pub(crate) fn check_type(&self, node: &NodeContext, command: &EncodedCommand) {
        let name = &*command.name;
        let sent = command.rust_name;
        let handled = self.rust_name;
        if sent != handled
            && command.schema == self.schemas.version
            && without_path(sent) != without_path(handled)
        {
            let message = format!(
                "`{sent}` is sent as `{name}`, so the handler of `{handled}` runs it; give each its own `name`, or if \
                 they are one command, give both types the same name"
            );
            node.findings
                .warn(FindingCode::CommandNameShared.finding(message).with("command", name));
        }
    }
}

#[derive(Default)]
pub(crate) struct Catalog(VecMap<&'static str, CatalogEntry>);

impl Catalog {
    pub(crate) fn add_durable<M: Request>(&mut self) {
        self.add::<M>(Handler::Durable);
    }

    pub(crate) fn add_plain<M: Request>(&mut self, dispatch: impl Dispatch<M>, views: Views) {
        let dispatch = Arc::new(dispatch);
        self.add::<M>(Handler::Plain(Box::new(move |payload, context, offset, job| {
            let dispatch = Arc::clone(&dispatch);
            let views = views.clone();
            Box::pin(async move {
                views.reach(offset).await;
                let message = decode::<M>(&payload).map_err(JobError::permanent_because)?;
                let current = CurrentCall::of(&context);
                let envelope = Envelope { context, ..Envelope::default() };
                let mut call = Some((message, Box::new(envelope)));
                let mut slot = pin!(Slot::new());
                let answer = poll_fn(|cx| match call.take() {
                    Some((message, envelope)) => {
                        dispatch.start(message, Some(envelope), slot.as_mut(), cx)
                    }
                    None => slot.as_mut().poll(cx).expect("a pending call is in its slot"),
                });
                let answer = job.handle().scope(answer);
                let attempt =
                    StepResult::attempt_with_fault::<M::Format, _, _>(current.scope(answer));
                attempt.await.map_err(JobError::from)
            })
        })));
    }

    pub(crate) fn add_saga<M: Request, F: Format, S: Handle<M, Scope = Journalled<F>>>(
        &mut self,
        service: Arc<S>,
        views: Views,
    ) {
        let start: Box<StartSaga> = Box::new(move |payload, info| {
            let service = Arc::clone(&service);
            Driver::new(info, move |saga| async move {
                let answer = service.handle(decode::<M>(&payload)?, &saga).await;
                StepResult::of::<M::Format, _, _>(answer)
            })
        });
        self.add::<M>(Handler::Saga(SagaHandler { start, views, call_format: F::NAME }));
    }

    pub(crate) fn add_imported<M: Request>(&mut self, application: String) {
        let reply_from_json = reply_from_json::<M>;
        self.add::<M>(Handler::Imported(ImportedHandler { application, reply_from_json }));
    }

    /// Lets `callee` say for each command `M` whether its handler here runs it.
    pub(crate) fn add_sharded<M: Request>(&mut self, callee: Box<ShardOfPayload>) {
        if let Some(entry) = self.0.get_mut(M::NAME) {
            entry.sharded = Some(ShardedHandler { callee, reply_from_json: reply_from_json::<M> });
        }
    }

    fn add<M: Request>(&mut self, handler: Handler) {
        let entry = CatalogEntry {
            handler,
            sharded: None,
            rust_name: type_name::<M>(),
            format: M::Format::NAME,
            schemas: CommandSchemas::of::<M>(),
            reply_since: LazyLock::new(reply_since::<M>),
            check: |payload| decode::<M>(payload).map(drop),
            reread: Reread::of::<M::Format, M>,
            reread_reply: Reread::of::<M::Format, M::Reply>,
            reread_rejection: Reread::of::<M::Format, M::Error>,
            rejection: rejection_text::<M::Format, M::Error>,
            rejection_code: rejection_code::<M::Format, M::Error>,
            is_forbidden: is_forbidden::<M::Format, M::Error>,
            from_json: |json| match typed_json::decode::<M>(json.as_bytes()) {
                Ok(command) => EncodedCommand::of(&command),
                Err(error) => {
                    Err(Fault::invalid(format!("cannot decode the JSON as `{}`: {error}", M::NAME)))
                }
            },
        };
        self.0.insert(M::NAME, entry);
    }

    pub(crate) fn get(&self, name: &str) -> Result<&CatalogEntry, String> {
        self.0
            .get(name)
            .ok_or_else(|| format!("no service of this node handles the command `{name}`"))
    }

    pub(crate) fn handler(&self, command: &str) -> Option<&Handler> {
        Some(&self.0.get(command)?.handler)
    }

    pub(crate) fn is_saga(&self, command: &str) -> bool {
        matches!(self.handler(command), Some(Handler::Saga(_)))
    }

    pub(crate) fn is_plain(&self, command: &str) -> bool {
        matches!(self.handler(command), Some(Handler::Plain(_)))
    }

    pub(crate) fn imported(&self, command: &str) -> Option<&ImportedHandler> {
        if let Handler::Imported(it) = self.handler(command)? { Some(it) } else { None }
    }

    pub(crate) fn is_sharded(&self, command: &str) -> bool {
        self.0.get(command).is_some_and(CatalogEntry::is_sharded)
    }

    /// The other application that runs `command`.
    pub(crate) fn callee_of(&self, command: &StoredCommand) -> Option<String> {
        match &self.0.get(&*command.name)?.sharded {
            Some(it) => (it.callee)(self.entry_of(command).ok().map(|it| it.1).as_deref()),
            None => Some(self.imported(&command.name)?.application.clone()),
        }
    }

    /// None unless another application may run `command`.
    pub(crate) fn reply_from_json(&self, command: &str) -> Option<ReplyFromJson> {
        let of_shards = self.0.get(command)?.sharded.as_ref().map(|it| it.reply_from_json);
        of_shards.or_else(|| Some(self.imported(command)?.reply_from_json))
    }

    /// Checks the command of a schedule or an inbox. On shards, those would run once for each.
    pub(crate) fn check_source_of(&self, command: &str) -> Result<(), String> {
        if self.get(command)?.sharded.is_none() || self.imported(command).is_some() {
            return Ok(());
        }
        Err(format!(
            "several shards could send the same `{command}`; move this to an application that imports the shards"
        ))
    }

    /// The name of the format of `command` and its answers, if this build has it.
    pub(crate) fn format_of(&self, command: &str) -> Option<&'static str> {
        self.0.get(command).map(|entry| entry.format)
    }

    /// The name of the format in which `saga` records the results of its calls.
    pub(crate) fn call_format_of(&self, saga: &str) -> Option<&'static str> {
        match &self.0.get(saga)?.handler {
            Handler::Saga(handler) => Some(handler.call_format),
            _ => None,
        }
    }

    /// The name of the format of all results of the steps of `saga`, if there can be only one.
    pub(crate) fn step_format_of(&self, saga: &str) -> Option<&'static str> {
        self.call_format_of(saga).filter(|format| self.0.values().all(|it| it.format == *format))
    }

    /// Decodes the payload of `command`, to show it.
    pub(crate) fn json_of(&self, command: &StoredCommand) -> serde_json::Value {
        crate::payload_json_in(self.format_of(&command.name), &command.payload)
    }

    /// The entry of a command that this build can decode and run, and its payload in the current schema.
    pub(crate) fn entry_of(
        &self,
        command: &StoredCommand,
    ) -> Result<(&CatalogEntry, Bytes), String> {
        let entry = self.get(&command.name)?;
        let checked = catch_unwind(AssertUnwindSafe(|| {
            let payload = entry.schemas.payload_of(command)?;
            (entry.check)(&payload).map(|()| (entry, payload))
        }));
        checked.unwrap_or_else(|panic| {
            Err(format!("decoding `{}` panicked{QUOTE}{}", command.name, panic_message(&*panic)))
        })
    }

    /// The finding about a field of `command` that this build may have renamed.
    pub(crate) fn field_in_doubt(&self, command: &StoredCommand) -> Option<Finding> {
        let entry = self.0.get(&*command.name)?;
        let doubt = || {
            let payload = entry.schemas.payload_of(command).ok()?;
            field_in_doubt(&command.name, "input", entry.reread, &payload)
        };
        // `entry_of` reports a panic.
        catch_unwind(AssertUnwindSafe(doubt)).ok()?
    }

    /// Reports a value that this build ignores in a `command` that it is about to run. A new version may drop fields.
    pub(crate) fn check_fields(&self, node: &NodeContext, command: &StoredCommand) {
        let StoredCommand { name, schema, payload } = command;
        if let Some(entry) = self.0.get(&**name).filter(|it| it.schemas.version == *schema) {
            check_input(node, name, entry.reread, entry.schemas.digest, payload);
        }
    }

    /// Rejects a compensation that this build cannot run.
    pub(crate) fn check_compensation(&self, command: &StoredCommand) -> Result<(), String> {
        self.entry_of_compensation(command).map(drop)
    }

    /// The entry of a compensation that this build can run.
    pub(crate) fn entry_of_compensation(
        &self,
        command: &StoredCommand,
    ) -> Result<&CatalogEntry, String> {
        let (entry, _) = self.entry_of(command)?;
        match entry.handler {
            Handler::Saga(_) => Err(format!(
                "the {COMPENSATION}`{}` is a saga; begin it with `tx.send` in another command",
                command.name
            )),
            Handler::Durable | Handler::Plain(_) | Handler::Imported(_) => Ok(entry),
        }
    }

    /// All commands with their handlers, sorted by name.
    pub(crate) fn handlers(&self) -> impl Iterator<Item = (&'static str, &Handler)> {
        self.0.iter().map(|(name, entry)| (*name, &entry.handler))
    }

    /// The names of the commands that are sagas.
    pub(crate) fn sagas(&self) -> impl Iterator<Item = &'static str> {
        let sagas = self.0.iter().filter(|(_, entry)| matches!(entry.handler, Handler::Saga(_)));
        sagas.map(|(name, _)| *name)
    }
}

fn decode<M: Request>(payload: &[u8]) -> Result<M, String> {
    M::Format::decode_stored(payload)
        .map_err(|error| format!("cannot decode the stored command `{}`{QUOTE}{error}", M::NAME))
}

fn reply_from_json<M: Request>(json: &str) -> Result<Bytes, Fault> {
    let invalid = |why: &dyn std::fmt::Display| {
        let message = format!("cannot decode the JSON as the reply of `{}`: {why}", M::NAME);
        Fault::invalid(message).of_call()
    };
    let reply = Decryption::allow_stored_in(|| serde_json::from_str::<M::Reply>(json));
    encoded::<M::Format, _>(&reply.map_err(|it| invalid(&it))?).map_err(|it| invalid(&it))
}

fn rejection_text<F: Format, E: DomainError>(error: &EncodedRejection) -> String {
    error.decode::<F, E>().map_or_else(|error| error.to_string(), |it| it.to_string())
}

fn rejection_code<F: Format, E: DomainError>(error: &EncodedRejection) -> Option<&'static str> {
    Some(error.decode::<F, E>().ok()?.code())
}

fn is_forbidden<F: Format, E: DomainError>(error: &EncodedRejection) -> bool {
    error.decode::<F, E>().is_ok_and(|it| it.kind() == RejectionKind::Forbidden)
}

/// Runs the commands that come from the journal or from a broker.
pub(crate) struct Handlers {
    pub(crate) commands: Arc<Commands>,
    pub(crate) catalog: Arc<Catalog>,
    pub(crate) joined: Arc<JoinedHandlers>,
}
