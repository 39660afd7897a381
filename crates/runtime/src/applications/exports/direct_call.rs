//! Answers a direct call: a command or a query that code of another application has sent, and waits for.
//!
//! The caller repeats the request until its deadline. The idempotency key makes that safe for a handler with a `Tx` or
//! a `Saga`. Any other command handler could run twice, so it is not run at all if the request is marked as a
//! repetition.

use bytes::Bytes;
use catga_vocabulary::{Fault, SideEffects};

use super::exported::ExportedMessage;
use crate::base::context::check_incarnation;
use crate::calls::answer::{CallAnswer, Said};
use crate::calls::origin;
use crate::calls::request::CallHeaders;
use crate::command::catalog::Handler;
use crate::command::jobs::GotEvents;
use crate::node::NodeInner;
use crate::node::route_keys::admit_passed_request;

/// Runs the `message` that is encoded in `body`.
pub(super) async fn answer(
    node: &NodeInner,
    message: &ExportedMessage,
    headers: &CallHeaders,
    body: Bytes,
) -> Result<CallAnswer, Fault> {
    let journal = &*node.context.journal;
    if let Some(known) = headers.incarnation {
        origin::check_descends(journal, known).await?;
    }
    // A handler without a `Tx` records nothing, so this node cannot know whether an earlier request has run it.
    let entry = node.scheduling.calls.catalog.get(message.message.name);
    let is_external = entry.is_ok_and(|entry| matches!(entry.handler, Handler::Plain(_)));
    if headers.is_repeated && is_external {
        return Ok(CallAnswer::unrecorded(Said::NotRepeated));
    }

    let payload = message.payload(&node.context, headers, body)?;
    let mut context = headers.context.clone();
    // `after` is the journal position that the caller has last seen. If it dates from before a restore of this journal,
    // ignore it rather than fail the call.
    context.after.take_if(|seen| check_incarnation(journal, *seen).is_err());
    // Another shard or application has passed on an HTTP request. The scope of its key is that of this journal.
    if context.request.route != 0 {
        Box::pin(admit_passed_request(node, message.message.name, &mut context)).await?;
    }
    let work = message.work_of(node, headers);
    if let Some(work) = &work {
        context.job = work.handle();
    }

    // A *brief* request waits only a moment for the saga, and the caller asks again later. Allow that only with an
    // idempotency key: without one, the next request would not find the saga, and would begin a second one.
    let is_brief = headers.is_brief
        && context.key.is_some()
        && node.scheduling.calls.catalog.is_saga(message.message.name);
    let (answer, side_effects) = if is_brief {
        SideEffects::of(Box::pin(message.run_briefly(node, &payload, context, headers))).await
    } else {
        SideEffects::of(message.run(node, &payload, context, headers)).await
    };

    // Report it if the handler changed something before the command failed. The caller must not treat such a command as
    // "not executed".
    let has_side_effects =
        side_effects > 0 && message.is_command && !matches!(answer.said, Said::Reply(_));
    let got = match work {
        Some(work) => work.got(journal).await.unwrap_or_else(|_| GotEvents::unknown()),
        None => GotEvents::default(),
    };
    Ok(CallAnswer { is_external, has_side_effects, got, ..answer })
}
