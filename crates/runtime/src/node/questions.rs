//! Named questions between the members of a cluster. The runtime carries their bytes, and a [`Responder`] outside it
//! answers them, except those for the copy of a view, for an import of events and about pauses.
//! They need neither a leader nor a quorum.

use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use catga_core::NodeName;
use catga_host::{BoxFuture, timeout};
use parking_lot::Mutex;

use super::{NodeInner, pauses};
use crate::command::forward::question::IncomingQuestion;
use crate::history::event_lines;
use crate::views::copies as view_copies;
use crate::{Node, Unanswered};

/// The longest time that a node works on one answer, whatever its peer asks for.
const WAIT_MAX: Duration = Duration::from_secs(60);

/// A question that members can ask each other.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Question {
    /// Identifies the question in all builds.
    pub name: &'static str,
    /// The most bytes of an answer.
    pub bytes_max: usize,
    /// How long the asking node waits for an answer.
    pub wait: Duration,
}

/// Answers the questions to one node.
pub trait Responder: Send + Sync + 'static {
    /// Answers the question `name`. An unknown name is [`Unanswered::OlderBuild`].
    fn respond(
        self: Arc<Self>,
        name: &str,
        body: Bytes,
    ) -> BoxFuture<'static, Result<Bytes, Unanswered>>;
}

/// Asks and answers the questions of one node.
#[derive(Clone, Copy, Debug)]
pub struct Questions<'n>(&'n Node);

/// The responders of a node, one for each of its servers with operator routes.
#[derive(Default)]
pub(crate) struct ResponderSlot(Mutex<Vec<Weak<dyn Responder>>>);

impl<'n> Questions<'n> {
    /// The questions of `node`.
    pub fn of(node: &'n Node) -> Self {
        Self(node)
    }

    /// Lets `responder` answer the questions to this node until it is dropped, unless an earlier one still does.
    pub fn answer_with(self, responder: Weak<dyn Responder>) {
        let mut all = self.0.0.serving.responder.0.lock();
        all.retain(|earlier| earlier.strong_count() > 0);
        all.push(responder);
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
        let question = IncomingQuestion { name: name.to_owned(), body, bytes_max, wait };
        match &node.context.peers {
            _ if *member == node.context.name => answer(node, question).await,
            Some(peers) => {
                let sent = timeout(&*node.context.host, wait, question.send(&**peers, member));
                sent.await.unwrap_or(Err(Unanswered::Silent))
            }
            None => Err(Unanswered::Silent),
        }
    }
}

pub(crate) async fn answer(
    node: &NodeInner,
    question: IncomingQuestion,
) -> Result<Bytes, Unanswered> {
    if !node.context.lifecycle.is_running() {
        return Err(Unanswered::Stopping);
    }
    let responder = node.serving.responder.0.lock().iter().find_map(Weak::upgrade);
    let answer = match question.name.as_str() {
        event_lines::QUESTION => event_lines::answer(node, question.body),
        view_copies::QUESTION => node.view_copies.answer(question.body),
        name if name == pauses::QUESTION.name => pauses::answer(node, question.body),
        name => responder.ok_or(Unanswered::NoOperatorRoutes)?.respond(name, question.body),
    };
    match timeout(&*node.context.host, question.wait.min(WAIT_MAX), answer).await {
        Ok(Ok(answer)) if answer.len() > question.bytes_max => Err(Unanswered::TooLarge),
        Ok(answer) => answer,
        Err(_) => Err(Unanswered::Silent),
    }
}
