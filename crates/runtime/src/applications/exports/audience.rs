//! Answers one request for an export.

use std::sync::Arc;

use bytes::Bytes;
use catga_calls::{CallRequest, CallResponse};
use catga_core::sorted::VecMap;
use catga_core::{Fault, FaultCode, Outcome, SideEffects};
use catga_journal::Survives;
use catga_telemetry::FaultTexts;

use super::callee_job::CalleeJob;
use super::exported::{ExportedMessage, for_caller};
use super::running_jobs::RunningJobs;
use crate::applications::copies::page;
use crate::applications::copies::source::Source;
use crate::applications::module_move::event_use;
use crate::applications::module_move::event_use::EventWatch;
use crate::applications::shards::{OwnShard, passed_call, people, saga_search};
use crate::applications::{APPLICATION_PREFIX, Export};
use crate::base::context::check_incarnation;
use crate::calls::answer::{CallAnswer, Said};
use crate::calls::description;
use crate::calls::description::{Description, EventDescription};
use crate::calls::request::CallHeaders;
use crate::calls::{CallCounts, CallSpan, Calls, ImportRecord, check_resumed, decryption, origin};
use crate::command::catalog::Handler;
use crate::command::lineage::Lineage;
use crate::command::people::person;
use crate::command::sends::GotEvents;
use crate::node::NodeInner;
use crate::sagas::SagaRuntime;

const LOG_TARGET: &str = "catga_runtime::node::applications::audience";

/// An export of a running node.
pub(super) struct Audience {
    /// None for HTTP.
    pub(super) medium: Option<String>,
    /// Each with whether it may name the user.
    pub(crate) callers: VecMap<String, bool>,
    pub(crate) counts: VecMap<String, CallCounts>,
    messages: VecMap<&'static str, ExportedMessage>,
    source: Source,
    events: EventWatch,
    shard: Option<Arc<OwnShard>>,
}

impl Audience {
    pub(crate) fn new(export: Export, shard: Option<Arc<OwnShard>>) -> Self {
        let medium = export.medium();
        let messages = export.messages.0.into_iter().map(|it| (it.message.name, it)).collect();
        Self {
            medium,
            counts: export.callers.keys().map(|it| (it.clone(), CallCounts::default())).collect(),
            callers: export.callers,
            messages,
            source: Source::new(export.events, export.has_people),
            events: EventWatch::default(),
            shard,
        }
    }

    /// False if no answer depends on the journal, as for the replicas of a service without state.
    pub(super) fn needs_one_journal(&self, calls: &Calls) -> bool {
        let is_plain =
            |name| calls.catalog.get(name).is_ok_and(|it| matches!(it.handler, Handler::Plain(_)));
        calls.commands.node.journal.guarantees().survives > Survives::Nothing
            || !self.source.events.0.is_empty()
            || self.messages.values().any(|it| it.is_command && !is_plain(it.message.name))
    }

    pub(super) async fn respond(
        &self,
        (node, running): (Arc<NodeInner>, &RunningJobs),
        caller: &str,
        request: CallRequest,
    ) -> Result<CallResponse, Fault> {
        let CallRequest { name, headers, body } = request;
        self.shard.iter().try_for_each(|own| own.check_query(&name, &headers))?;
        let mut headers = self.read_headers(caller, &headers)?;
        node.context.lifecycle.check()?;
        check_resumed(&node.jobs.scheduler).await?;
        let Some(message) = self.messages.get(&*name) else {
            // A long poll must not keep the node running.
            let calls = node.jobs.calls.clone();
            let sagas = node.jobs.sagas.clone();
            drop(node);
            let reply = self.own_query(&calls, &sagas, caller, &name, body).await?;
            return Ok(CallAnswer::unrecorded(Said::Reply(reply))
                .into_response(name == description::NAME, None));
        };
        let span = CallSpan::of_callee(&node.context, caller, &name, &mut headers.context);
        let answer = match headers.job_since {
            Some(_) if !message.is_command => {
                Err(Fault::invalid(format!("`{name}` is a query, and no job")))
            }
            Some(_) => {
                Box::pin(CalleeJob::new(&node, message, &headers).answer(running, body)).await
            }
            None => direct_call(&node, message, &headers, body).await,
        };
        if let Some(span) = span {
            span.end(answer.as_ref().map_or_else(Some, CallAnswer::fault));
        }
        if let Some(counts) = self.counts.get(caller) {
            counts.count(answer.as_ref().ok().map(|answer| &answer.said));
        }
        let mut answer = answer?;
        let mut rejected = None;
        let is_stored = headers.is_background();
        match &mut answer.said {
            Said::Fault(fault) if is_stored && node.context.error_texts.are_encrypted() => {
                withhold(fault, &name, headers.context.correlation.as_deref());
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

    /// The headers, with the principal as whom the call runs.
    fn read_headers(
        &self,
        caller: &str,
        sent: &catga_calls::Headers,
    ) -> Result<CallHeaders, Fault> {
        let mut headers = CallHeaders::read(sent)?;
        let own = Arc::from([APPLICATION_PREFIX, caller].concat());
        headers.saga_key.take_if(|_| !self.is_shard(caller));
        let context = &mut headers.context;
        context.key_owner = Some(Arc::clone(&own));
        if self.callers.get(caller) != Some(&true) {
            (context.principal, context.tenant) = (Some(own), None);
        } else if self.is_shard(caller) {
            passed_call::read(sent, context)?;
        } else {
            context.principal.get_or_insert(own);
        }
        Ok(headers)
    }

    fn is_shard(&self, caller: &str) -> bool {
        self.shard.as_ref().is_some_and(|it| it.others().any(|it| it == caller))
    }

    async fn own_query(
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
            saga_search::NAME if self.is_shard(caller) => saga_search::answer(sagas, body).await,
            page::NAME => self.source.answer(&calls.scheduler, caller, body).await,
            event_use::NAME => self.events.answer(calls, &body).await,
            people::NAME if self.is_shard(caller) => people::answer(calls, body).await,
            decryption::NAME if self.source.has_people => {
                let (id, encrypted) = decryption::decode_request(body)?;
                // An erasure counts from its acknowledgement.
                calls.commands.node.current_journal().await?;
                let person = person(&calls.commands, &id, &encrypted).await.map_err(for_caller)?;
                let text = person.map(|it| it.decrypt_bytes(&encrypted)).transpose();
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

    async fn describe(&self, calls: &Calls, caller: &str) -> Result<Description, Fault> {
        let node = &calls.commands.node;
        let journal = &*calls.commands.node.journal;
        let events = self.source.events.0.iter().map(|it| EventDescription {
            names: it.names.iter().map(|name| (*name).to_owned()).collect(),
            version: it.version,
        });
        Ok(Description {
            messages: self.messages.values().map(|it| it.description.clone()).collect(),
            events: events.collect(),
            people: self.source.has_people,
            deadline_ms: node.limits.deadline.as_millis().try_into().unwrap_or(u64::MAX),
            position: node.position(journal.applied().get()),
            durable: journal.guarantees().survives > Survives::Nothing,
            restored_from: Lineage::read(journal).await?.restores(),
            forgotten_upto: journal.forgotten_upto().0,
            handed_over: Some(origin::handed_over(journal).await?),
            taken_back: origin::taken_back(journal).await?,
            parted_from: origin::parted_from(calls, caller).await?,
            shard: self.shard.as_ref().map(|it| it.identity()),
            journal_of_caller: match self.is_shard(caller) {
                true => ImportRecord::read(journal, caller)
                    .await?
                    .incarnation
                    .map(|it| (caller.to_owned(), it)),
                false => None,
            },
        })
    }
}

async fn direct_call(
    node: &NodeInner,
    message: &ExportedMessage,
    headers: &CallHeaders,
    body: Bytes,
) -> Result<CallAnswer, Fault> {
    if let Some(known) = headers.incarnation {
        origin::check_descends(&*node.context.journal, known).await?;
    }
    let entry = node.jobs.calls.catalog.get(message.message.name);
    let is_external = entry.is_ok_and(|it| matches!(it.handler, Handler::Plain(_)));
    if headers.is_repeated && is_external {
        return Ok(CallAnswer::unrecorded(Said::NotRepeated));
    }
    let payload = message.payload(&node.context, headers, body)?;
    let mut context = headers.context.clone();
    context.after.take_if(|seen| check_incarnation(&*node.context.journal, *seen).is_err());
    let journal = &*node.context.journal;
    let job = message.job_of(node, headers);
    job.iter().for_each(|job| context.job = job.handle());
    let is_brief = headers.is_brief
        && context.key.is_some()
        && node.jobs.calls.catalog.is_saga(message.message.name);
    let (answer, effects) = match is_brief {
        true => {
            SideEffects::of(Box::pin(message.run_briefly(node, &payload, context, headers))).await
        }
        false => SideEffects::of(message.run(node, &payload, context, headers)).await,
    };
    let has_side_effects =
        effects > 0 && message.is_command && !matches!(answer.said, Said::Reply(_));
    let got = match job {
        Some(job) => job.got(journal).await.unwrap_or_else(|_| GotEvents::unknown()),
        None => GotEvents::default(),
    };
    Ok(CallAnswer { is_external, has_side_effects, got, ..answer })
}

/// Removes the text of a handler's fault for background work, which would store it beyond an erasure here.
fn withhold(fault: &mut Fault, message: &str, correlation_id: Option<&str>) {
    use FaultCode::{Denied, InvalidMessage, NoHandler, NotFound, PayloadMismatch, WrongState};
    if matches!(
        fault.code(),
        Denied | InvalidMessage | NoHandler | NotFound | PayloadMismatch | WrongState
    ) {
        tracing::warn!(target: LOG_TARGET, message, fault = %FaultTexts::Withheld.logged(fault), correlation_id, "a call has failed");
        let text = "the callee has personal data, and withholds the text; see its log";
        *fault = Fault::new(fault.code(), text).with_outcome(fault.outcome());
    }
}
