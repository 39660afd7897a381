//! Adds commands to the [`Catalog`] while a node is built.
//!
//! Only this part of the catalog knows the Rust type of a command. It stores closures and function pointers for that
//! type, so that a work item can later decode and run the command by its name alone.

use std::any::type_name;
use std::future::poll_fn;
use std::pin::pin;
use std::sync::{Arc, LazyLock};

use bytes::Bytes;
use catga_vocabulary::saga::{Driver, StepResult};
use catga_vocabulary::{
    CurrentCall, Decryption, Dispatch, DomainError, EncodedCommand, EncodedRejection, Envelope,
    Fault, Format, Handle, Journalled, Request, Slot, encoded,
};

use super::Catalog;
use super::entry::{
    CatalogEntry, Handler, ImportedHandler, PlainAttempt, SagaHandler, ShardOfPayload,
    ShardedHandler, StartSaga,
};
use crate::base::attempt_failure::AttemptFailure;
use crate::base::stored_texts::QUOTE;
use crate::base::typed_json;
use crate::command::read_models::Views;
use crate::command::releases::catalog::AnswerTypes;
use crate::command::schemas::{CommandSchemas, reply_since};

impl Catalog {
    /// Adds a command whose handler takes a `Tx`.
    pub(crate) fn add_durable<M: Request>(&mut self) {
        self.add::<M>(Handler::Durable);
    }

    /// Adds a command whose handler takes no `Tx`. `views` are those of its service.
    pub(crate) fn add_plain<M: Request>(&mut self, dispatch: impl Dispatch<M>, views: Views) {
        let dispatch = Arc::new(dispatch);
        self.add::<M>(Handler::Plain(Box::new(move |payload, context, offset, work| {
            let dispatch = Arc::clone(&dispatch);
            let views = views.clone();
            Box::pin(async move {
                views.reach(offset).await;
                let message = match decode::<M>(&payload) {
                    Ok(message) => message,
                    Err(why) => {
                        return PlainAttempt::Ended(Err(AttemptFailure::permanent_because(why)));
                    }
                };

                let current = CurrentCall::of(&context);
                let envelope = Envelope { context, ..Envelope::default() };
                // The first poll starts the handler in the slot, and later polls continue it there.
                let mut call = Some((message, Box::new(envelope)));
                let mut slot = pin!(Slot::new());
                let answer = poll_fn(|cx| match call.take() {
                    Some((message, envelope)) => {
                        dispatch.start(message, Some(envelope), slot.as_mut(), cx)
                    }
                    None => slot.as_mut().poll(cx).expect("a pending call is in its slot"),
                });

                // The calls that the handler makes inherit the command's context, and the work item's cause (the event
                // or command that has led to the item).
                let answer = work.handle().scope(answer);
                let mut has_replied = false;
                let answer = async {
                    let answer = current.scope(answer).await;
                    has_replied = answer.is_ok();
                    answer
                };
                let attempt = StepResult::attempt::<M::Format, _, _>(answer).await;
                match attempt.map_err(AttemptFailure::from) {
                    Err(error) if has_replied => PlainAttempt::UnreadableReply(error),
                    result => PlainAttempt::Ended(result),
                }
            })
        })));
    }

    /// Adds a command that starts a saga. `F` is the format in which the saga records the results of `saga.run`.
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

    /// Adds a command that `application` handles.
    pub(crate) fn add_imported<M: Request>(&mut self, application: String) {
        let reply_from_json = reply_from_json::<M>;
        self.add::<M>(Handler::Imported(ImportedHandler { application, reply_from_json }));
    }

    /// Marks the command `M`, which must have been added before, as sharded. `callee` chooses the shard for each call.
    pub(crate) fn add_sharded<M: Request>(&mut self, callee: Box<ShardOfPayload>) {
        if let Some(entry) = self.entries.get_mut(M::NAME) {
            entry.sharded = Some(ShardedHandler { callee, reply_from_json: reply_from_json::<M> });
        }
    }

    fn add<M: Request>(&mut self, handler: Handler) {
        let entry = CatalogEntry {
            handler,
            sharded: None,
            rust_name: type_name::<M>(),
            format: M::Format::NAME,
            answer_types: AnswerTypes::of::<M>(),
            schemas: CommandSchemas::of::<M>(),
            reply_since: LazyLock::new(reply_since::<M>),
            check: |payload| decode::<M>(payload).map(drop),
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
        self.entries.insert(M::NAME, entry);
    }
}

/// Decodes a stored command of the current schema.
fn decode<M: Request>(payload: &[u8]) -> Result<M, String> {
    M::Format::decode_stored(payload)
        .map_err(|error| format!("cannot decode the stored command `{}`{QUOTE}{error}", M::NAME))
}

/// Encodes the reply to `M` from JSON that an operator has entered.
fn reply_from_json<M: Request>(json: &str) -> Result<Bytes, Fault> {
    let invalid = |why: &dyn std::fmt::Display| {
        let message = format!("cannot decode the JSON as the reply of `{}`: {why}", M::NAME);
        Fault::invalid(message).of_call()
    };
    let reply = Decryption::allow_stored_in(|| serde_json::from_str::<M::Reply>(json));
    let reply = reply.map_err(|error| invalid(&error))?;
    encoded::<M::Format, _>(&reply).map_err(|error| invalid(&error))
}

fn rejection_text<F: Format, E: DomainError>(encoded: &EncodedRejection) -> String {
    match encoded.decode::<F, E>() {
        Ok(rejection) => rejection.to_string(),
        Err(error) => error.to_string(),
    }
}

fn rejection_code<F: Format, E: DomainError>(encoded: &EncodedRejection) -> Option<&'static str> {
    Some(encoded.decode::<F, E>().ok()?.code())
}

fn is_forbidden<F: Format, E: DomainError>(encoded: &EncodedRejection) -> bool {
    encoded.decode::<F, E>().is_ok_and(|rejection| rejection.kind().is_about_caller())
}
