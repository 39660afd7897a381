//! The route that serves the status of a named job to the job's owner.
//!
//! It is the route of a query that no service handles. So it has the options, the entity tag and the rules for personal
//! data of any query.

use std::any::type_name;
use std::borrow::Cow;
use std::marker::PhantomData;

use axum::http::Method;
use catga_runtime::Node;
use catga_vocabulary::{
    Command, Context, CurrentCall, Fault, FaultCode, Message, NoError, Query, QueryKind, Request,
    StreamKey,
};
use serde::{Deserialize, Serialize};
use utoipa::openapi::RefOr;
use utoipa::openapi::schema::Schema;
use utoipa::{PartialSchema, ToSchema};

use crate::auth::access::Access;
use crate::openapi::job_name::JobName;
use crate::openapi::operation::{Operation, RouteOptions};
use crate::routes::endpoint::exchange::Typed;
use crate::schema::type_schema::bare_name;
use crate::{JobStatus, Route};

/// Serves the [`JobStatus`] of a named job of the command `C`. Write `name` as in `.named(…)`, with the parameters of
/// the path in braces.
///
/// Only the job's owner gets it: the principal and the tenant that have sent the job. Any other caller gets the same
/// 404 as for a job that does not exist. A job that was sent without a principal has no owner.
///
/// The job needs `keep_status`. Without it, the node refuses the transaction that sends the job. The server does not
/// start without [callers](crate::Routes::callers) or a [principal](crate::Routes::principal), or on a shard.
///
/// With [`live`](Route::live), a client can follow the progress as server-sent events.
///
/// A name belongs to its owner until the time of `keep_status` is over: a node with this route refuses another sender's
/// job of that command and name. So put a `tx.new_id()` or the caller into the name. The layers for messages do not run
/// for this route; use `needs` to demand a grant.
///
/// ```
/// # use catga_http::{Routes, job_status};
/// # fn routes<Export: catga_vocabulary::Command<Reply = String>>() -> Routes {
/// // For `tx.send(export).named(&("export", id)).keep_status(day)`.
/// Routes::new("Shop").route("/exports/{id}", job_status::<Export>(&("export", "{id}")))
/// # }
/// ```
pub fn job_status<C: Command>(name: &(impl StreamKey + ?Sized)) -> Route<JobQuery<C>> {
    let mut parts = Vec::new();
    name.parts(&mut |part| parts.push(part.to_owned()));
    let options = RouteOptions {
        summary: Some(format!("Gets the status of the caller's job `{}`", C::NAME)),
        job: Some(JobName { command: C::NAME, is_handled_by: Node::handles::<C>, parts }),
        ..RouteOptions::new(Method::GET)
    };
    Route { options, typed: Typed::job_status() }
}

/// The message of a [`job_status`] route.
#[derive(Debug, Serialize, Deserialize)]
#[serde(transparent, bound = "")]
pub struct JobQuery<C> {
    /// The parts of the job's name.
    parts: Vec<String>,
    #[serde(skip)]
    command: PhantomData<fn() -> C>,
}

impl<C: Command> Message for JobQuery<C> {
    const NAME: &'static str = "catga.job-status";
    type Format = C::Format;
}

impl<C: Command> Request for JobQuery<C> {
    type Kind = QueryKind;
    type Reply = JobStatus<C::Reply>;
    type Error = NoError;
}

impl<C: Command> Query for JobQuery<C> {}

impl<C> StreamKey for JobQuery<C> {
    fn parts(&self, part: &mut dyn FnMut(&str)) {
        for text in &self.parts {
            part(text);
        }
    }
}

impl<C> PartialSchema for JobQuery<C> {
    fn schema() -> RefOr<Schema> {
        <Vec<String> as PartialSchema>::schema()
    }
}

impl<C> ToSchema for JobQuery<C> {
    fn name() -> Cow<'static, str> {
        format!("{}Status", bare_name(type_name::<C>())).into()
    }
}

impl<C: Command> JobQuery<C> {
    /// The status, if the job belongs to the caller in `context`.
    pub(super) async fn answer(
        self,
        node: &Node,
        context: Context,
    ) -> Result<JobStatus<C::Reply>, Fault> {
        let read = node.sends().served_state::<C>(&self);
        match CurrentCall::of(&context).scope(read).await? {
            Some(served) if served.runs_without_progress => Ok(JobStatus::running()),
            Some(served) => Ok(served.state.into()),
            None => Err(Fault::new(FaultCode::NotFound, "the caller has no such job")),
        }
    }
}

/// Adds an error for each reason why the route of `operation` would miss jobs that exist.
pub(super) fn job_faults(
    operation: &Operation,
    node: &Node,
    access: &Access,
    faults: &mut Vec<String>,
) {
    let Operation { method, path, policy, job: Some(job), .. } = operation else { return };
    let command = job.command;
    let mut add = |fault: String| faults.push(format!("{method} {path}: {fault}"));
    if !(job.is_handled_by)(node) {
        add(format!(
            "no service of this node handles `{command}`; add the service to the builder of the node"
        ));
    }
    if !access.knows_callers {
        add("only the owner of a job gets its status, and the server knows no callers; add `Routes::callers` or \
             `Routes::principal`"
            .to_owned());
    }
    if policy.is_open || policy.for_operators {
        let option = if policy.is_open { policy.opening_option() } else { "for_operators" };
        add(format!("only the owner of a job gets its status; remove `.{option}()`"));
    }
    if node.is_shard() {
        add(format!(
            "only the shard that has sent `{command}` has its status, and a request may arrive at another; serve a \
             query with the key of that shard, whose handler calls `node.sends().own_state(…)`"
        ));
    }
}
