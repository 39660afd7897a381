//! Checks that the retry of a request reaches the shard that has its idempotency key: at the start for the routes of
//! commands, and at each call for the program's axum handlers.

use axum::extract::Request;
use axum::response::Response;
use catga_runtime::Node;
use catga_vocabulary::CurrentCall;

use crate::base::middleware::Next;
use crate::openapi::operation::Operation;

/// Adds an error if `node` is a shard, and runs the command of `operation` wherever the request arrives.
///
/// That covers a `local` command, and an imported one, whose callee keeps the keys of each calling shard apart.
pub(super) fn shard_faults(operation: &Operation, node: &Node, faults: &mut Vec<String>) {
    let Operation { method, path, message, .. } = operation;
    if operation.is_command && node.lacks_shard_key(message) {
        faults.push(format!(
            "{method} {path}: a retry at another shard would run `{message}` again. Add the command to the contract \
             of the shards, with `.key(…)` in place of `.local::<…>()`. If it is imported, serve a saga of that \
             contract that sends it"
        ));
    }
}

/// Runs an axum handler of a shard. The node then refuses such a command if the handler gives it a key.
pub(super) async fn at_any_shard(request: Request, next: Next) -> Response {
    CurrentCall::at_any_shard().scope(next.run(request)).await
}
