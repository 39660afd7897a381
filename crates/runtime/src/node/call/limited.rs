//! Applies the deadline and the position of a call to a handler without a `Tx`. Other handlers apply them themselves.

use std::any::TypeId;
use std::time::Duration;

use catga_core::{Answer, CommandKind, Context, Envelope, Fault, FaultCode, ReadLevel, Request};
use catga_host::timeout;

use crate::command::catalog::Handler;
use crate::node::NodeInner;

/// The nested calls of a handler end at its deadline. It has this long to return their faults, or a fallback.
const GRACE: Duration = Duration::from_millis(50);

/// True if the caller has set a deadline or a position.
#[inline]
pub(super) fn is_limited(context: &Context) -> bool {
    context.deadline.is_some() || context.after.is_some()
}

/// True if `node` has a handler without a `Tx` for `command`.
pub(super) fn is_plain(node: &NodeInner, command: &str) -> bool {
    node.jobs
        .scheduler
        .catalog
        .get(command)
        .is_ok_and(|entry| matches!(entry.handler, Handler::Plain(_)))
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

/// The time after which the handler of `message` is dropped, if it runs on this node.
fn deadline_of(
    node: &NodeInner,
    message: TypeId,
    is_command: bool,
    envelope: Option<&Envelope>,
) -> Option<Duration> {
    let deadline = envelope.filter(|it| it.has_own_deadline || !is_command)?.context.deadline;
    deadline.filter(|_| !node.applications.imported.contains(&message))
}

#[cold]
fn too_late(name: &str, is_command: bool, deadline: Duration) -> Fault {
    // A query has no effect. The handler of a command may have had one.
    let code = if is_command { FaultCode::DeadlineInDoubt } else { FaultCode::DeadlineBeforeStart };
    Fault::new(code, format!("the handler of `{name}` did not return within {deadline:?}"))
        .of_call()
}
