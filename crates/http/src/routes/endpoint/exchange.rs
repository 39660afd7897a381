//! Erases the type of a message. An [`Exchange`] holds the message and the answer of one request, so that no stage
//! needs to know their types.

use std::io::Write;

use catga_host::BoxFuture;
use catga_runtime::{CallOptions, Node, RecordedCall, RecordedRequest};
use catga_vocabulary::secret_fields::SecretFields;
use catga_vocabulary::{Answer, Command, Failure, Fault, FieldFaults, Query, Replied, Request};
use futures_util::FutureExt;

use crate::request::call_headers::CallHeaders;
use crate::request::message::draft::{Draft, DraftOf, Source};
use crate::request::message::watch::Watch;
use crate::response::problem::Rejected;
use crate::response::reply::to_json;
use crate::routes::job_route::JobQuery;

/// Begins the exchanges of one route.
pub(crate) trait Exchanges: Send + Sync {
    fn begin(&self) -> Box<dyn Exchange + '_>;
}

/// One message and its answer. As a [`Draft`], it takes the message from the request.
pub(crate) trait Exchange: Draft + Sync {
    /// Calls the handler of the message that was read, and keeps the answer.
    fn call<'a>(&'a mut self, node: &'a Node, headers: &'a mut CallHeaders) -> Calling<'a>;

    /// Takes the command that has started `saga` as the message.
    fn read_input(&mut self, saga: &RecordedCall) -> Result<(), Fault>;

    /// Takes the answer of `saga`, if it has one.
    fn read_answer(&mut self, saga: &RecordedCall) -> Option<Answer<(), Rejected>>;

    /// Takes the answer that an earlier request has got from a handler with a `Tx`.
    fn read_recorded(&mut self, recorded: &RecordedRequest) -> Answer<(), Rejected>;

    fn reply_json(&self) -> Result<Vec<u8>, Fault>;

    /// The location of what the command has created.
    fn location(&self) -> Option<String>;

    /// The version of what the reply shows.
    fn version(&self) -> Option<u64>;

    /// True if the handler has found another version than the expected one.
    fn is_changed(&self) -> bool;

    /// True if the reply lets its caller read the events of a stream.
    fn admits_reader(&self) -> bool;
}

type Calling<'a> = BoxFuture<'a, Replied<(), Rejected>>;

type Location<R> = Box<dyn Fn(&R) -> String + Send + Sync>;

type ReadAnswer<R, E> = fn(&RecordedCall) -> Option<Answer<R, E>>;

type ReadRecorded<R, E> = fn(&RecordedRequest) -> Answer<R, E>;

/// The functions of a route that know the type of its message.
pub(crate) struct Typed<M: Request> {
    draft: fn() -> DraftOf<M>,
    call: for<'a> fn(&'a mut ExchangeOf<'_, M>, &'a Node, &'a mut CallHeaders) -> Calling<'a>,
    saga_input: fn(&RecordedCall) -> Result<M, Fault>,
    saga_answer: ReadAnswer<M::Reply, M::Error>,
    recorded_answer: ReadRecorded<M::Reply, M::Error>,
    pub(crate) location: Option<Location<M::Reply>>,
    pub(crate) version: Option<fn(&M::Reply) -> u64>,
    pub(crate) is_changed: Option<fn(&M::Error) -> bool>,
    /// Set for the query of `events_where`.
    pub(crate) admits_reader: Option<fn(&M::Reply) -> bool>,
}

struct ExchangeOf<'t, M: Request> {
    typed: &'t Typed<M>,
    draft: DraftOf<M>,
    reply: Option<M::Reply>,
    error: Option<M::Error>,
}

impl<M: Command> Typed<M> {
    pub(crate) fn command() -> Self {
        Self {
            draft: DraftOf::with_body,
            call: send::<M>,
            saga_input: RecordedCall::input_of::<M>,
            saga_answer: RecordedCall::answer_of::<M>,
            recorded_answer: RecordedRequest::answer_of::<M>,
            location: None,
            version: None,
            is_changed: None,
            admits_reader: None,
        }
    }
}

impl<M: Query> Typed<M> {
    pub(crate) fn query_with_body() -> Self {
        Self { draft: DraftOf::with_body, ..Self::query() }
    }

    pub(crate) fn query() -> Self {
        Self {
            draft: DraftOf::without_body,
            call: ask::<M>,
            saga_input: |_| unreachable!("a query starts no saga"),
            saga_answer: |_| None,
            recorded_answer: |_| unreachable!("a query has no key"),
            location: None,
            version: None,
            is_changed: None,
            admits_reader: None,
        }
    }
}

impl<C: Command> Typed<JobQuery<C>> {
    pub(crate) fn job_status() -> Self {
        Self { call: read_job::<C>, ..Self::query_with_body() }
    }
}

impl<M: Request> Exchanges for Typed<M> {
    fn begin(&self) -> Box<dyn Exchange + '_> {
        Box::new(ExchangeOf { typed: self, draft: (self.draft)(), reply: None, error: None })
    }
}

impl<M: Request> ExchangeOf<'_, M> {
    fn keep(&mut self, answer: Answer<M::Reply, M::Error>) -> Answer<(), Rejected> {
        match answer {
            Ok(reply) => {
                self.reply = Some(reply);
                Ok(())
            }
            Err(Failure::Domain(error)) => {
                let rejected = Rejected::of(&error);
                self.error = Some(error);
                Err(Failure::Domain(rejected))
            }
            Err(Failure::Fault(fault)) => Err(Failure::Fault(fault)),
        }
    }

    fn reply(&self) -> &M::Reply {
        self.reply.as_ref().expect("the call has succeeded")
    }
}

impl<M: Request> Draft for ExchangeOf<'_, M> {
    fn decode(&mut self, source: Source<'_, '_>, watch: &Watch<'_>) -> serde_json::Result<()> {
        self.draft.decode(source, watch)
    }

    fn check(&self, faults: &mut FieldFaults) {
        self.draft.check(faults);
    }

    fn write_json(&self, out: &mut dyn Write) -> Option<SecretFields> {
        self.draft.write_json(out)
    }
}

impl<M: Request> Exchange for ExchangeOf<'_, M> {
    fn call<'a>(&'a mut self, node: &'a Node, headers: &'a mut CallHeaders) -> Calling<'a> {
        let call = self.typed.call;
        call(self, node, headers)
    }

    fn read_input(&mut self, saga: &RecordedCall) -> Result<(), Fault> {
        self.draft.message = Some((self.typed.saga_input)(saga)?);
        Ok(())
    }

    fn read_answer(&mut self, saga: &RecordedCall) -> Option<Answer<(), Rejected>> {
        let answer = (self.typed.saga_answer)(saga)?;
        Some(self.keep(answer))
    }

    fn read_recorded(&mut self, recorded: &RecordedRequest) -> Answer<(), Rejected> {
        self.keep((self.typed.recorded_answer)(recorded))
    }

    fn reply_json(&self) -> Result<Vec<u8>, Fault> {
        to_json(self.reply())
    }

    fn location(&self) -> Option<String> {
        self.typed.location.as_ref().map(|location| location(self.reply()))
    }

    fn version(&self) -> Option<u64> {
        self.typed.version.map(|version| version(self.reply()))
    }

    fn is_changed(&self) -> bool {
        matches!((self.typed.is_changed, &self.error), (Some(is_changed), Some(error)) if is_changed(error))
    }

    fn admits_reader(&self) -> bool {
        self.typed.admits_reader.is_some_and(|admits| admits(self.reply()))
    }
}

fn send<'a, M: Command>(
    exchange: &'a mut ExchangeOf<'_, M>,
    node: &'a Node,
    headers: &'a mut CallHeaders,
) -> Calling<'a> {
    let mut call = node.send(exchange.draft.take());
    if let Some(context) = headers.take_context() {
        *call.context_mut() = context;
    }
    Box::pin(
        call.reported().map(move |Replied { answer, report }| Replied {
            answer: exchange.keep(answer),
            report,
        }),
    )
}

fn read_job<'a, C: Command>(
    exchange: &'a mut ExchangeOf<'_, JobQuery<C>>,
    node: &'a Node,
    headers: &'a mut CallHeaders,
) -> Calling<'a> {
    let read = exchange.draft.take().answer(node, headers.context().clone());
    Box::pin(read.map(move |status| Replied {
        answer: exchange.keep(status.map_err(Failure::Fault)),
        report: None,
    }))
}

fn ask<'a, M: Query>(
    exchange: &'a mut ExchangeOf<'_, M>,
    node: &'a Node,
    headers: &'a mut CallHeaders,
) -> Calling<'a> {
    let mut call = node.ask(exchange.draft.take());
    // The query of `events_where` names no level, so that `read_locally` applies to it.
    let is_of_events_where = exchange.typed.admits_reader.is_some();
    if !is_of_events_where {
        call = call.level(headers.level.unwrap_or(M::LEVEL));
    }
    match headers.take_context() {
        Some(context) if headers.is_complete => call = call.context(context),
        Some(context) => *call.context_mut() = context,
        None => {}
    }
    Box::pin(call.map(move |answer| Replied { answer: exchange.keep(answer), report: None }))
}
