//! Answers the requests for one export of a running node.
//!
//! An [`Audience`] reads the headers of a request, and decides which principal (user or application) the call runs as.
//! It then passes the request to one of three places, and turns the answer into a response:
//!
//! - [`CalleeWork`] answers a *work item* of the caller: a job, a saga step or a compensation.
//! - [`direct_call`] answers any other request for an exported command or query.
//! - The audience itself answers the queries of Catga, such as `catga.contract`:
//!
//! | query           | what the caller wants                                  | allowed for                  |
//! |-----------------|--------------------------------------------------------|------------------------------|
//! | [`description`] | the exported messages, and the origin of this journal  | every caller                 |
//! | [`page`]        | the next events to copy                                | every caller                 |
//! | [`event_use`]   | the events that a moved module reads and records here  | every caller                 |
//! | [`lost_query`]  | what this journal knows of its work items, after a restore   | every caller                 |
//! | [`decryption`]  | the plain text of a personal value                     | an export with `.people()`   |
//! | [`saga_search`] | the saga with an idempotency key                       | other shards of this program |
//! | [`people`]      | the key or the erasure of a person                     | other shards of this program |

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use catga_calls::{CallRequest, CallResponse};
use catga_journal::Survives;
use catga_telemetry::FaultTexts;
use catga_vocabulary::{Fault, FaultCode, Outcome};

use super::callee_work::CalleeWork;
use super::direct_call;
use super::exported::{ExportedMessage, for_caller};
use super::running_handlers::RunningHandlers;
use crate::applications::copies::page;
use crate::applications::copies::source::Source;
use crate::applications::imports::lost_jobs::query as lost_query;
use crate::applications::module_move::event_use::{self, EventWatch};
use crate::applications::shards::{OwnShard, passed_call, people, saga_search};
use crate::applications::{APPLICATION_PREFIX, Export};
use crate::calls::answer::{CallAnswer, Said};
use crate::calls::description::{self, Description, EventDescription};
use crate::calls::receipt::Receipt;
use crate::calls::request::CallHeaders;
use crate::calls::{CallCounts, CallSpan, Calls, ImportRecord, check_resumed, decryption, origin};
use crate::command::catalog::Handler;
use crate::command::lineage::Lineage;
use crate::command::people::person;
use crate::node::NodeInner;
use crate::sagas::SagaRuntime;

/// One export of a running node: a group of callers, and what they may use.
pub(super) struct Audience {
    /// The identity of the export's transport; `None` for HTTP.
    pub(super) medium: Option<String>,
    /// The names of the calling applications. The value is true if the caller is trusted to name the user of a call.
    pub(super) callers: BTreeMap<String, bool>,
    /// The counts of calls, by caller.
    pub(super) counts: BTreeMap<String, CallCounts>,
    /// The exported commands and queries, by name.
    messages: BTreeMap<&'static str, ExportedMessage>,
    /// Serves the exported events.
    source: Source,
    /// If this application began as a module of another one, tells that application which events are read and recorded
    /// here.
    event_watch: EventWatch,
    /// Set if this node belongs to a shard.
    shard: Option<Arc<OwnShard>>,
}

impl Audience {
    pub(super) fn new(export: Export, shard: Option<Arc<OwnShard>>) -> Self {
        let medium = export.medium();
        let by_name =
            export.messages.0.into_iter().map(|exported| (exported.message.name, exported));
        let messages = by_name.collect();
        let counts = export.callers.keys().map(|caller| (caller.clone(), CallCounts::default()));
        Self {
            medium,
            counts: counts.collect(),
            callers: export.callers,
            messages,
            source: Source::new(export.events, export.has_people),
            event_watch: EventWatch::default(),
            shard,
        }
    }

    /// True if all nodes that serve this export must have the same journal.
    ///
    /// It is false for the replicas of a stateless service. Each of them has its own journal in memory, and exports
    /// neither events nor a command that takes a `Tx` or a `Saga`.
    pub(super) fn needs_one_journal(&self, calls: &Calls) -> bool {
        let is_plain = |name| {
            calls.catalog.get(name).is_ok_and(|entry| matches!(entry.handler, Handler::Plain(_)))
        };
        let uses_journal =
            |exported: &ExportedMessage| exported.is_command && !is_plain(exported.message.name);

        calls.commands.node.journal.guarantees().survives > Survives::Nothing
            || !self.source.events.0.is_empty()
            || self.messages.values().any(uses_journal)
    }

    /// Answers one `request` of `caller`, which must be a caller of this export.
    pub(super) async fn respond(
        &self,
        node: Arc<NodeInner>,
        running: &RunningHandlers,
        caller: &str,
        request: CallRequest,
    ) -> Result<CallResponse, Fault> {
        let CallRequest { name, headers, body } = request;
        if let Some(shard) = &self.shard {
            shard.check_query(&name, &headers)?;
        }
        let mut headers = self.read_headers(caller, &headers)?;
        node.context.lifecycle.check()?;
        check_resumed(&node.scheduling.scheduler).await?;

        let Some(message) = self.messages.get(&*name) else {
            // This is a built-in query or an unknown name. Drop `node` first: the query may be a long poll, which must
            // not keep the node alive.
            let calls = node.scheduling.calls.clone();
            let sagas = node.scheduling.sagas.clone();
            drop(node);
            let reply = self.builtin_query(&calls, &sagas, caller, &name, body).await?;
            let is_json = name == description::NAME;
            return Ok(CallAnswer::unrecorded(Said::Reply(reply)).into_response(is_json, None));
        };

        let span = CallSpan::of_callee(&node.context, caller, &name, &mut headers.context);
        let is_remote_work = headers.work_since.is_some();
        let answer = if !is_remote_work {
            direct_call::answer(&node, message, &headers, body).await
        } else if message.is_command {
            Box::pin(CalleeWork::new(&node, message, &headers).answer(running, body)).await
        } else {
            Err(Fault::invalid(format!("`{name}` is a query, and no job")))
        };

        if let Some(span) = span {
            span.end(answer.as_ref().map_or_else(Some, CallAnswer::fault));
        }
        if let Some(counts) = self.counts.get(caller) {
            counts.count(answer.as_ref().ok().map(|answer| &answer.said));
        }
        response_of(answer?, &node, message, &headers)
    }

    /// Parses the headers that `caller` has `sent`, and sets the principal that the call runs as.
    fn read_headers(
        &self,
        caller: &str,
        sent: &catga_calls::Headers,
    ) -> Result<CallHeaders, Fault> {
        let mut headers = CallHeaders::read(sent)?;
        let application_principal = Arc::from([APPLICATION_PREFIX, caller].concat());
        // Only another shard may choose the key of a saga.
        if headers.saga_key.is_some() && !self.is_other_shard(caller) {
            headers.saga_key = None;
        }
        // A `Personal` may be that of any person, and a handler may decrypt it. These callers can do that anyway.
        headers.accepts_personal = self.source.has_people || self.is_other_shard(caller);

        let context = &mut headers.context;
        if headers.work_since.is_some() {
            context.receipt = Receipt::of_request(caller, sent);
        }
        // Scope idempotency keys to the calling application rather than to the user. An application then cannot reach
        // another caller's keys by naming the same user.
        context.key_owner = Some(Arc::clone(&application_principal));
        if !self.is_other_shard(caller) {
            passed_call::read_route(caller, sent, context);
        }
        let is_trusted = self.callers.get(caller) == Some(&true);
        if !is_trusted {
            context.principal = Some(application_principal);
            context.tenant = None;
        } else if self.is_other_shard(caller) {
            passed_call::read(sent, context)?;
        } else {
            context.principal.get_or_insert(application_principal);
        }
        Ok(headers)
    }

    /// True if this node belongs to a shard, and `caller` is another shard of the same program.
    fn is_other_shard(&self, caller: &str) -> bool {
        self.shard.as_ref().is_some_and(|own| own.others().any(|other| other == caller))
    }

    /// The reply to the query `name`, which is not one of the exported messages. An unknown name fails with
    /// `no-handler`.
    async fn builtin_query(
        &self,
        calls: &Calls,
        sagas: &SagaRuntime,
        caller: &str,
        name: &str,
        body: Bytes,
    ) -> Result<Bytes, Fault> {
        match name {
            description::NAME => {
                let description = serde_json::to_vec(&self.describe(calls, caller).await?);
                Ok(description.expect("a description can be written as JSON").into())
            }
            saga_search::NAME if self.is_other_shard(caller) => {
                saga_search::answer(sagas, body).await
            }
            lost_query::NAME => {
                let is_of_shard = self.is_other_shard(caller);
                Box::pin(lost_query::answer(calls, caller, is_of_shard, body)).await
            }
            page::NAME => self.source.answer(&calls.scheduler, caller, body).await,
            event_use::NAME => self.event_watch.answer(calls, &body).await,
            people::NAME if self.is_other_shard(caller) => people::answer(calls, body).await,
            decryption::NAME if self.source.has_people => {
                let (id, encrypted) = decryption::decode_request(body)?;
                // Catch up first, so that nothing is decrypted for a person whose erasure was acknowledged.
                calls.commands.node.current_journal().await?;
                let person = person(&calls.commands, &id, &encrypted).await.map_err(for_caller)?;
                let text = person.map(|person| person.decrypt_bytes(&encrypted)).transpose();
                Ok(decryption::encode_reply(text.map_err(for_caller)?))
            }
            decryption::NAME => Err(Fault::denied(format!(
                "`{caller}` may not decrypt personal data: its export lacks `.people()`"
            ))),
            _ => {
                let names: Vec<_> = self.messages.keys().collect();
                let message =
                    format!("`{name}` is not exported to `{caller}`, which may call {names:?}");
                Err(Fault::new(FaultCode::NoHandler, message))
            }
        }
    }

    /// Describes this export and the journal behind it to `caller`.
    async fn describe(&self, calls: &Calls, caller: &str) -> Result<Description, Fault> {
        let node = &calls.commands.node;
        let journal = &*node.journal;
        let events = self.source.events.0.iter().map(|event_type| EventDescription {
            names: event_type.names.iter().map(|name| (*name).to_owned()).collect(),
            version: event_type.version,
        });

        Ok(Description {
            messages: self.messages.values().map(|exported| exported.description.clone()).collect(),
            events: events.collect(),
            people: self.source.has_people,
            deadline_ms: node.limits.deadline.as_millis().try_into().unwrap_or(u64::MAX),
            position: node.position(journal.applied().get()),
            durable: journal.guarantees().survives > Survives::Nothing,
            restored_from: Lineage::read(journal).await?.restores(),
            forgotten_upto: journal.forgotten_upto().0,
            handed_over: origin::handed_over(journal).await?,
            taken_back: origin::taken_back(journal).await?,
            parted_from: origin::parted_from(calls, caller).await?,
            shard: self.shard.as_ref().map(|own| own.identity()),
            // Tell a calling shard which incarnation of its journal this shard remembers. By comparing that with its
            // own journal, the caller notices if it has lost its data.
            journal_of_caller: if self.is_other_shard(caller) {
                let record = ImportRecord::read(journal, caller).await?;
                record.incarnation.map(|incarnation| (caller.to_owned(), incarnation))
            } else {
                None
            },
        })
    }
}

/// Writes the `answer` of `message` in the format that the request's `headers` ask for.
fn response_of(
    mut answer: CallAnswer,
    node: &NodeInner,
    message: &ExportedMessage,
    headers: &CallHeaders,
) -> Result<CallResponse, Fault> {
    let caller_stores_faults = headers.is_background();
    let mut rejected = None;
    match &mut answer.said {
        Said::Fault(fault)
            if caller_stores_faults && node.context.error_texts.may_be_personal() =>
        {
            withhold_text(fault, message.message.name, headers.context.correlation.as_deref());
        }
        Said::Reply(reply) if headers.is_json => {
            let unwritable = || {
                Fault::internal("the reply cannot be written as JSON")
                    .with_outcome(Outcome::Unknown)
            };
            *reply = (message.reply_json)(reply).ok_or_else(unwritable)?.into();
        }
        Said::Rejection(error) => rejected = (message.rejected)(error, headers.is_json),
        _ => {}
    }
    Ok(answer.into_response(headers.is_json, rejected))
}

/// If `fault` has a code whose text a handler may have written, replaces that text by a fixed one and logs the failure.
///
/// The text may quote personal data. If the call comes from a subscriber, a job or a saga step, the caller stores the
/// text in its own journal. Erasing the person in this application would not remove it there.
fn withhold_text(fault: &mut Fault, message: &str, correlation_id: Option<&str>) {
    use FaultCode::{Denied, InvalidMessage, NoHandler, NotFound, PayloadMismatch, WrongState};
    if matches!(
        fault.code(),
        Denied | InvalidMessage | NoHandler | NotFound | PayloadMismatch | WrongState
    ) {
        tracing::warn!(message, fault = %FaultTexts::Withheld.logged(fault), correlation_id, "a call has failed");
        let text = "the callee has personal data, and withholds the text; see its log";
        *fault = Fault::new(fault.code(), text).with_outcome(fault.outcome());
    }
}
