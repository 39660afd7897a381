//! Serves the route of one message. Each request passes four stages:
//!
//! | stage | what it does |
//! |---|---|
//! | [`admit`] | authenticates and authorizes the client, and takes a slot |
//! | [`read`] | receives the body, and builds the message |
//! | [`call`] | looks at the idempotency key, and calls the node |
//! | [`respond`] | writes the reply or the problem, and measures the request |
//!
//! The stages are compiled once for all routes. Only the [`exchange`] knows the type of the message.
//!
//! The other modules serve special requests from the same stages: a login ([`cookie`]), a live query ([`live`]), the
//! `Location` of a saga ([`saga`]), and the query that admits the readers of a stream ([`stream_check`]).

#![warn(clippy::too_many_lines)]

mod admit;
mod call;
pub(super) mod cookie;
pub(super) mod exchange;
pub(super) mod live;
mod read;
mod respond;
pub(super) mod saga;
pub(super) mod stream_check;

use std::pin::pin;

use axum::body::Body;
use axum::extract::Request;
use axum::http::StatusCode;
use axum::http::request::Parts;
use axum::response::Response;
use catga_runtime::Node;
use catga_vocabulary::{CatchPanic, Report, SideEffects};

use self::admit::Admitter;
use self::call::{Called, Dispatcher};
use self::exchange::Exchanges;
use self::read::Reader;
use self::respond::{CallError, Responder};
use super::Assembly;
use crate::observer::{PendingRequest, RequestInfo, RouteMetrics};
use crate::openapi::operation::Operation;
use crate::request::call_headers::CallHeaders;

/// The stages of one route.
pub(crate) struct Endpoint {
    admitter: Admitter,
    reader: Reader,
    dispatcher: Dispatcher,
    responder: Responder,
    exchanges: Box<dyn Exchanges>,
    metrics: RouteMetrics,
}

impl Endpoint {
    pub(super) fn new(
        operation: &Operation,
        exchanges: Box<dyn Exchanges>,
        assembly: &Assembly,
    ) -> Self {
        if let Some(job) = &operation.job {
            assembly.node.sends().serve_status(job.command, &job.parts);
        }
        let usual = if operation.creates { StatusCode::CREATED } else { StatusCode::OK };
        let admitter = Admitter::new(operation, assembly);
        Self {
            metrics: assembly.observer.route(&operation.method, &operation.path, usual),
            reader: Reader::new(operation, assembly),
            dispatcher: Dispatcher::new(operation, assembly),
            responder: Responder::new(operation, assembly, admitter.guard.clone()),
            admitter,
            exchanges,
        }
    }

    /// Serves one request: passes it through the stages, and makes a response of any error or panic.
    pub(super) async fn serve(&self, request: Request) -> Response {
        let started = self.node().host().now();
        let (mut parts, body) = request.into_parts();
        let mut headers = CallHeaders::read(&parts.headers, self.responder.is_command);
        let span = self.responder.observer.open_span(&mut headers, started);
        let mut report = None;
        let metrics = &|| self.metrics.clone();
        let info = &RequestInfo::of_call(headers.context());
        let mut pending = PendingRequest { metrics, info, started, owed_since: Some(started) };
        let (answered, side_effects) = {
            // Pinned first, since each wrapper would copy the large future.
            let answer =
                pin!(self.answer(&mut parts, body, &mut headers, &mut report, &mut pending));
            SideEffects::of(CatchPanic::new(answer)).await
        };
        pending.answered();
        let answered = answered.unwrap_or_else(|panic| Err(self.responder.panicked(panic)));
        let answered = answered.map_err(|error| {
            if self.responder.is_command && side_effects > 0 {
                CallError::AfterSideEffects(Box::new(error))
            } else {
                error
            }
        });
        let response = self.responder.finish(answered, &headers, report, &self.metrics, started);
        if let Some(span) = span {
            self.metrics.end_span(*span, response.status(), started);
        }
        response
    }

    /// The four stages, in their order.
    async fn answer(
        &self,
        parts: &mut Parts,
        body: Body,
        headers: &mut CallHeaders,
        report: &mut Option<Report>,
        pending: &mut PendingRequest<'_>,
    ) -> Result<Response, CallError> {
        let (client, slot) = self.admitter.admit(parts, headers).await?;

        let body = self.reader.receive(body, &slot, parts, headers, pending).await?;
        let mut exchange = self.exchanges.begin();
        let read = self.reader.read(&mut *exchange, parts, body, &client, headers).await;

        let called = self.dispatcher.call(&mut *exchange, read, parts, headers, report).await?;

        let response = match called {
            Called::Replied => self.responder.reply(&*exchange, parts).await?,
            Called::SagaRunning(accepted) => accepted,
        };
        Ok(slot.send(response))
    }

    fn node(&self) -> &Node {
        &self.responder.observer.node
    }
}
