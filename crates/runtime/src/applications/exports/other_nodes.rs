//! Asks the other nodes of this application about a work item whose handler takes no `Tx`, and answers their questions.
//!
//! A caller repeats its request while a slow handler runs, and each request may reach another node. That node must not
//! begin the handler again, so it first asks the others. A node that does not answer counts as lost. If that node is
//! only frozen or cut off, two attempts overlap, as they do after a failover within one application.
//!
//! A journal may have locks of attempts under `KEY/turn/N`. They are ignored.
//!
//! Such a lock would make each step of a dead node wait until it expires, and would still not stop a frozen node.

use std::time::Duration;

use bytes::Bytes;
use catga_host::timeout;
use catga_vocabulary::{Fault, FaultCode, Outcome};
use futures_util::future::join_all;
use prost::Message;

use super::server::ExportServer;
use crate::MemberState;
use crate::base::context::NodeContext;
use crate::calls::answer::CallAnswer;
use crate::command::forward::question::PeerQuestion;

/// The name of the question. Its body is the key of the work item.
pub(crate) const QUESTION: &str = "running-job";

/// A node that takes longer to answer counts as lost.
const WAIT: Duration = Duration::from_secs(2);

/// The most bytes of a failure's text that are passed to another node.
const TEXT_BYTES_MAX: usize = 4096;

/// What the other nodes know about a work item.
pub(super) enum Elsewhere {
    /// A node runs the handler, or is about to.
    Running,
    /// An attempt has failed after the caller had stopped waiting.
    Failed(Box<CallAnswer>),
    Nothing,
}

/// The answer of one node.
#[derive(Clone, PartialEq, Message)]
struct NodeAnswer {
    #[prost(bool, tag = "1")]
    is_running: bool,
    /// The fault code of a failure that the caller has missed. The node reports each failure once.
    #[prost(string, optional, tag = "2")]
    code: Option<String>,
    #[prost(string, tag = "3")]
    text: String,
}

/// Asks the other reachable members about the work item with `key`.
pub(super) async fn ask(node: &NodeContext, key: &str) -> Elsewhere {
    let Some(peers) = node.peers.as_deref() else { return Elsewhere::Nothing };
    let body = Bytes::copy_from_slice(key.as_bytes());
    let mut questions = Vec::new();
    for member in peers.members() {
        // Without this check, a node that is down for a day would delay each retry of that day.
        if member.name == node.name || member.state == MemberState::Unreachable {
            continue;
        }
        let name = QUESTION.to_owned();
        let question =
            PeerQuestion { name, body: body.clone(), bytes_max: 2 * TEXT_BYTES_MAX, wait: WAIT };
        questions.push(async move {
            let answer = timeout(&*node.host, WAIT, question.send(peers, &member.name)).await;
            NodeAnswer::decode(answer.ok()?.ok()?).ok()
        });
    }

    let mut found = Elsewhere::Nothing;
    for state in join_all(questions).await.into_iter().flatten() {
        if state.is_running {
            return Elsewhere::Running;
        }
        if let Some(code) = state.code {
            let code = FaultCode::parse(&code).unwrap_or(FaultCode::Internal);
            let answer =
                CallAnswer::from(Fault::new(code, state.text).with_outcome(Outcome::Unknown));
            let failure =
                CallAnswer { is_external: true, postponed: Some(Duration::ZERO), ..answer };
            found = Elsewhere::Failed(Box::new(failure));
        }
    }
    found
}

/// Answers the question about the work item with `key`.
pub(super) fn answer(server: &ExportServer, key: &[u8]) -> Bytes {
    let key = String::from_utf8_lossy(key);
    let mut state =
        NodeAnswer { is_running: server.running.contains(&key), ..NodeAnswer::default() };
    // A postponed attempt does not count towards the caller's limit of attempts, so the caller need not learn of it.
    if !state.is_running
        && let Some(failure) = server.running.take_failure(&key)
        && failure.postponed.is_none_or(|wait| wait.is_zero())
    {
        let code = failure.fault().map_or(FaultCode::Internal, Fault::code);
        let text =
            failure.fault().map_or("the handler has rejected the command for now", Fault::message);
        state.code = Some(code.as_str().to_owned());
        text[..text.floor_char_boundary(TEXT_BYTES_MAX)].clone_into(&mut state.text);
    }
    state.encode_to_vec().into()
}
