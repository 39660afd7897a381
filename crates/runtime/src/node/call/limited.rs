//! Enforces a call's deadline, position and read level, if the call is a query or a command without a `Tx`.
//!
//! For example, `node.ask(query).after(position)` waits here until the views have reached that position. A command with
//! a `Tx` does not come here, since the command path applies those options itself.

use std::any::TypeId;
use std::time::Duration;

use catga_host::timeout;
use catga_vocabulary::{
    Answer, CommandKind, Context, Envelope, Fault, FaultCode, ReadLevel, Request,
};

use crate::command::catalog::Handler;
use crate::node::NodeInner;

/// How long a handler may outlast its deadline. Its nested calls fail at the deadline, and the handler needs a moment
/// to return their fault or a fallback.
const GRACE: Duration = Duration::from_millis(50);

/// True if the caller has set a deadline or a position.
#[inline]
pub(super) fn is_limited(context: &Context) -> bool {
    context.deadline.is_some() || context.after.is_some()
}

/// True if `node` has a handler without a `Tx` for `command`.
pub(super) fn is_plain(node: &NodeInner, command: &str) -> bool {
    let entry = node.scheduling.scheduler.catalog.get(command);
    entry.is_ok_and(|entry| matches!(entry.handler, Handler::Plain(_)))
}

/// Waits for the position and the `level` of a call, and runs its handler. Drops the handler after the deadline.
pub(crate) async fn run<M: Request>(
    node: &NodeInner,
    message: M,
    envelope: Option<Box<Envelope>>,
    level: ReadLevel,
) -> Answer<M::Reply, M::Error> {
    let is_command = TypeId::of::<M::Kind>() == TypeId::of::<CommandKind>();
    let Some(deadline) = deadline_of(node, TypeId::of::<M>(), is_command, envelope.as_deref())
    else {
        return node.read(message, envelope, level).await;
    };
    let limit = deadline.saturating_add(GRACE);
    match timeout(&*node.context.host, limit, node.read(message, envelope, level)).await {
        Ok(answer) => answer,
        Err(_) => Err(too_late(M::NAME, is_command, deadline).into()),
    }
}

/// The time after which the handler of `message` is dropped; `None` if it may run for as long as it needs.
fn deadline_of(
    node: &NodeInner,
    message: TypeId,
    is_command: bool,
    envelope: Option<&Envelope>,
) -> Option<Duration> {
    let envelope = envelope?;
    // A command that is dropped may be half done, so only a deadline set with `.deadline(…)` drops it.
    if is_command && !envelope.has_own_deadline {
        return None;
    }
    let deadline = envelope.context.deadline?;
    // Do not time out an imported message here, since the call to the other application enforces the deadline.
    if node.applications.imported.contains(&message) {
        return None;
    }
    Some(deadline)
}

#[cold]
fn too_late(name: &str, is_command: bool, deadline: Duration) -> Fault {
    // A query changes nothing, so it counts as not executed. A command's handler may already have changed something, so
    // its outcome is unknown.
    let code = if is_command { FaultCode::DeadlineInDoubt } else { FaultCode::DeadlineBeforeStart };
    Fault::new(code, format!("the handler of `{name}` did not return within {deadline:?}"))
        .of_call()
}
