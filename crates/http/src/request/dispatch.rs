use catga_core::{Command, Query, Replied, Request};
use catga_runtime::{CallOptions, Node};

use crate::request::call_headers::CallHeaders;

/// Calls the handler of a command or a query.
pub(crate) trait Dispatch<M: Request>: Send + Sync + 'static {
    const IS_COMMAND: bool;

    fn call(
        node: &Node,
        message: M,
        headers: &mut CallHeaders,
    ) -> impl Future<Output = Replied<M::Reply, M::Error>> + Send;
}

pub(crate) struct SendCommand;

pub(crate) struct AskQuery;

impl<M: Command> Dispatch<M> for SendCommand {
    const IS_COMMAND: bool = true;

    fn call(
        node: &Node,
        message: M,
        headers: &mut CallHeaders,
    ) -> impl Future<Output = Replied<M::Reply, M::Error>> + Send {
        let mut call = node.send(message);
        if let Some(context) = headers.take_context() {
            *call.context_mut() = context;
        }
        call.reported()
    }
}

impl<M: Query> Dispatch<M> for AskQuery {
    const IS_COMMAND: bool = false;

    async fn call(
        node: &Node,
        message: M,
        headers: &mut CallHeaders,
    ) -> Replied<M::Reply, M::Error> {
        let mut call = node.ask(message);
        if let Some(context) = headers.take_context() {
            *call.context_mut() = context;
        }
        if let Some(level) = headers.level {
            call = call.level(level);
        }
        Replied { answer: call.await, report: None }
    }
}
