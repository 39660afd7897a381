//! The monitor of one node: its background task, and the questions that it asks and answers.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, Weak};

use bytes::Bytes;
use catga_host::{AbortOnDrop, BoxFuture};
use catga_operator_api::monitoring::{ClusterNodes, ClusterSeries};
use catga_runtime::{MemberStatus, Node, Question, Questions, Responder, Unanswered};
use catga_vocabulary::NodeName;
use futures_util::future::join_all;
use parking_lot::Mutex;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::FailedRequest;
use crate::nodes::{self, NodesCache};
use crate::recorder::Recorder;
use crate::requests::causes::Causes;
use crate::series::{self, SeriesQuery};

/// The most members that get a question.
pub(crate) const ASKED_MAX: usize = 32;

type Answer =
    Arc<dyn Fn(Monitor, Bytes) -> BoxFuture<'static, Result<Bytes, Unanswered>> + Send + Sync>;

/// A member, its answer, and the wall time at which that arrived.
pub(crate) type Answered = (MemberStatus, Result<Bytes, Unanswered>, u64);

/// What a monitor knows of its server.
#[derive(Clone, Debug, Default)]
pub struct ServerFacts {
    /// The version of the program.
    pub version: String,
    /// True if the server can make backups.
    pub has_backup_directory: bool,
}

/// Records the series and the changes of a node, and asks all members for theirs.
///
/// Clones refer to the same monitor. It samples until [`stop`](Self::stop), and answers until the last clone is dropped.
#[derive(Clone)]
pub struct Monitor(Arc<Shared>);

struct Shared {
    recorder: Arc<Recorder>,
    sampling: Mutex<Option<AbortOnDrop>>,
    answers: Mutex<BTreeMap<&'static str, Answer>>,
    nodes: NodesCache,
}

impl Monitor {
    /// Starts to sample `node`, and to answer the questions of its peers.
    pub fn start(node: &Node, server: ServerFacts) -> Self {
        let recorder = Recorder::new(node.clone(), server);
        let sampling = Mutex::new(Some(AbortOnDrop(recorder.start())));
        let (answers, nodes) = Default::default();
        let monitor = Self(Arc::new(Shared { recorder, sampling, answers, nodes }));
        monitor.answer(nodes::QUESTION, |monitor: Self, (): ()| async move {
            nodes::own_answer(&monitor.0.recorder)
        });
        monitor.answer(series::QUESTION, |monitor: Self, query: SeriesQuery| async move {
            monitor.0.recorder.series(&query)
        });
        let recorder = Arc::downgrade(&monitor.0.recorder);
        node.register_check(move || Some(nodes::unreachable::findings(&*recorder.upgrade()?)));
        let responder: Weak<Shared> = Arc::downgrade(&monitor.0);
        Questions::of(node).answer_with(responder);
        monitor
    }

    /// Takes a last sample, and saves the series. It waits a bounded time for the disk.
    pub async fn stop(&self) {
        let sampling = self.0.sampling.lock().take();
        if sampling.map(drop).is_some() {
            self.0.recorder.stop().await;
        }
    }

    /// The node of this monitor.
    pub fn node(&self) -> &Node {
        &self.0.recorder.node
    }

    /// Leaves a `route` such as `GET /cluster/nodes` out of the requests of the program.
    pub fn note_built_in(&self, route: String) {
        self.recorder().requests.lock().built_in.insert(route);
    }

    /// Notes why a request to `route` has failed.
    pub fn note_failure(&self, route: &str, failed: FailedRequest) {
        let cause_hash = Causes::hash_of(&failed);
        self.recorder().requests.lock().note(self.node(), route, failed, cause_hash);
    }

    pub(crate) fn recorder(&self) -> &Recorder {
        &self.0.recorder
    }

    /// The state of each member, at most 2 s old.
    pub fn nodes(&self) -> BoxFuture<'_, Arc<ClusterNodes>> {
        Box::pin(self.0.nodes.get(self, &self.0.recorder))
    }

    /// The series of all members, merged.
    pub fn series<'a>(&'a self, query: &'a SeriesQuery) -> BoxFuture<'a, ClusterSeries> {
        Box::pin(async move {
            let asked_ms = self.node().host().wall_ms();
            let answers = self.ask_all(series::QUESTION, query).await;
            series::merge(query, asked_ms..=self.node().host().wall_ms(), answers)
        })
    }

    /// The series of this node alone.
    pub fn own_series(&self, query: &SeriesQuery) -> ClusterSeries {
        let own = self.0.recorder.series(query);
        series::merge(query, own.now_ms..=own.now_ms, vec![(self.node().name(), Ok(own))])
    }

    /// Answers `question` with `answer`. Both the request and the answer are sent as JSON.
    ///
    /// `answer` must not capture a monitor, which would then never be dropped.
    pub fn answer<R, A, F>(
        &self,
        question: Question,
        answer: impl Fn(Self, R) -> F + Send + Sync + 'static,
    ) where
        R: DeserializeOwned,
        A: Serialize,
        F: Future<Output = A> + Send + 'static,
    {
        let erased: Answer = Arc::new(move |monitor, request| {
            let answered = decode(&request).map(|request| answer(monitor, request));
            Box::pin(async move { encode(&answered?.await) })
        });
        self.0.answers.lock().insert(question.name, erased);
    }

    /// Asks `member`, which may be this node.
    ///
    /// # Errors
    /// Why there is no answer.
    pub async fn ask<R: Serialize, A: DeserializeOwned>(
        &self,
        member: &NodeName,
        question: Question,
        request: &R,
    ) -> Result<A, Unanswered> {
        decode(&Questions::of(self.node()).ask(member, question, encode(request)?).await?)
    }

    /// Asks this node and up to 31 other members at the same time. The answers are sorted by name.
    pub async fn ask_all<R: Serialize, A: DeserializeOwned>(
        &self,
        question: Question,
        request: &R,
    ) -> Vec<(NodeName, Result<A, Unanswered>)> {
        let mut decoded = Vec::new();
        let members = self.node().cluster().status().members;
        for (member, answer, _) in self.ask_members(members, question, &encode(request)).await {
            decoded.push((member.name, answer.and_then(|bytes| decode(&bytes))));
        }
        decoded
    }

    /// Asks this node, the leader and the voters before any other `members`.
    pub(crate) fn ask_members(
        &self,
        mut members: Vec<MemberStatus>,
        question: Question,
        request: &Result<Bytes, Unanswered>,
    ) -> BoxFuture<'_, Vec<Answered>> {
        let node = self.node();
        let own = self.node().name();
        members.sort_by_key(|member| (member.name != own, !member.is_leader, !member.has_vote));
        members.truncate(ASKED_MAX);
        members.sort_by(|a, b| a.name.as_str().cmp(b.name.as_str()));
        let ask = |member: MemberStatus| {
            let request = request.clone();
            async move {
                let answer =
                    async { Questions::of(node).ask(&member.name, question, request?).await }.await;
                (member, answer, node.host().wall_ms())
            }
        };
        Box::pin(join_all(members.into_iter().map(ask)))
    }
}

impl Responder for Shared {
    fn respond(
        self: Arc<Self>,
        name: &str,
        body: Bytes,
    ) -> BoxFuture<'static, Result<Bytes, Unanswered>> {
        let answer = self.answers.lock().get(name).cloned();
        match answer {
            Some(answer) => answer(Monitor(self), body),
            None => Box::pin(std::future::ready(Err(Unanswered::Unreadable))),
        }
    }
}

pub(crate) fn encode(value: &impl Serialize) -> Result<Bytes, Unanswered> {
    serde_json::to_vec(value).map(Bytes::from).map_err(|_| Unanswered::Unreadable)
}

pub(crate) fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, Unanswered> {
    serde_json::from_slice(bytes).map_err(|_| Unanswered::Unreadable)
}

impl fmt::Debug for Monitor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Monitor").field("node", &self.node().name()).finish_non_exhaustive()
    }
}
