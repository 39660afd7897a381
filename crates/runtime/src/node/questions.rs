//! Lets the members of a cluster ask each other questions. A question has a name and a body of bytes, and needs neither
//! a leader nor a quorum, so operators can still inspect a cluster that is down.
//!
//! The runtime itself answers three questions: one fetches a copy of a view, one imports events, and one applies
//! pauses. It passes all other questions to a [`Responder`], which a server with operator routes registers.

use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use catga_host::{BoxFuture, timeout};
use catga_vocabulary::NodeName;
use parking_lot::Mutex;

use super::{NodeInner, pauses};
use crate::applications::exports::other_nodes;
use crate::command::forward::question::PeerQuestion;
use crate::history::event_lines;
use crate::read_models::copies as view_copies;
use crate::{Node, Unanswered};

/// The longest time that a node works on one answer, even if the asking peer would wait longer.
const WAIT_MAX: Duration = Duration::from_secs(60);

/// A question that members can ask each other.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Question {
    /// Identifies the question. All members must agree on this name.
    pub name: &'static str,
    /// The maximum size of an answer. A larger answer is [`Unanswered::TooLarge`].
    pub bytes_max: usize,
    /// How long the asking node waits for an answer.
    pub wait: Duration,
}

/// Answers the questions to one node.
pub trait Responder: Send + Sync + 'static {
    /// Answers the question `name`. For an unknown name, it must return [`Unanswered::Unreadable`].
    fn respond(
        self: Arc<Self>,
        name: &str,
        body: Bytes,
    ) -> BoxFuture<'static, Result<Bytes, Unanswered>>;
}

/// Asks and answers the questions of one node.
#[derive(Clone, Copy, Debug)]
pub struct Questions<'n>(&'n Node);

/// The responders of a node, one for each of its servers with operator routes. The oldest responder that still
/// exists answers.
#[derive(Default)]
pub(crate) struct Responders(Mutex<Vec<Weak<dyn Responder>>>);

impl Responders {
    fn add(&self, responder: Weak<dyn Responder>) {
        let mut responders = self.0.lock();
        responders.retain(|earlier| earlier.strong_count() > 0);
        responders.push(responder);
    }

    fn oldest(&self) -> Option<Arc<dyn Responder>> {
        self.0.lock().iter().find_map(Weak::upgrade)
    }
}

impl<'n> Questions<'n> {
    /// The questions of `node`.
    pub fn of(node: &'n Node) -> Self {
        Self(node)
    }

    /// Lets `responder` answer the questions to this node, until it is dropped. While an earlier responder exists, that
    /// one answers instead.
    pub fn answer_with(self, responder: Weak<dyn Responder>) {
        let node = &*self.0.0;
        node.serving.responders.add(responder);
    }

    /// Asks `member`, which may be this node.
    ///
    /// # Errors
    /// Why there is no answer.
    pub async fn ask(
        self,
        member: &NodeName,
        question: Question,
        body: Bytes,
    ) -> Result<Bytes, Unanswered> {
        let node = &*self.0.0;
        let Question { name, bytes_max, wait } = question;
        let question = PeerQuestion { name: name.to_owned(), body, bytes_max, wait };
        if *member == node.context.name {
            return answer(node, question).await;
        }

        let Some(peers) = node.context.peers.as_deref() else { return Err(Unanswered::Silent) };
        let sent = timeout(&*node.context.host, wait, question.send(peers, member));
        sent.await.unwrap_or(Err(Unanswered::Silent))
    }
}

/// Answers a `question` of a peer or of this node, within the question's limits of time and size.
pub(crate) async fn answer(node: &NodeInner, question: PeerQuestion) -> Result<Bytes, Unanswered> {
    // A node that shuts down still runs the handlers that have begun, so it must answer this question.
    if question.name == other_nodes::QUESTION
        && let Some(server) = &node.applications.server
    {
        return Ok((server.answer_peer)(server, &question.body));
    }
    if !node.context.lifecycle.is_running() {
        return Err(Unanswered::Stopping);
    }

    let responder = node.serving.responders.oldest();
    let answering = match question.name.as_str() {
        event_lines::QUESTION => event_lines::answer(node, question.body),
        view_copies::QUESTION => node.view_copies.answer(question.body),
        name if name == pauses::QUESTION.name => pauses::answer(node, question.body),
        name => responder.ok_or(Unanswered::NoOperatorRoutes)?.respond(name, question.body),
    };

    match timeout(&*node.context.host, question.wait.min(WAIT_MAX), answering).await {
        Ok(Ok(answer)) if answer.len() > question.bytes_max => Err(Unanswered::TooLarge),
        Ok(answer) => answer,
        Err(_elapsed) => Err(Unanswered::Silent),
    }
}
