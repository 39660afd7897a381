//! Tracks which nodes of a callee answer: decides when to ping them, and which node gets the next call.
//!
//! Over HTTP the ping is `GET /livez`. A single URL gets none, so a load balancer must check its nodes itself.

use std::sync::Arc;
use std::time::Duration;

use catga_host::Host;
use parking_lot::Mutex;
use tokio::sync::watch;

use crate::{CallRequest, header};

/// The time of one round of pings. A node is avoided if it misses a round in which another node answers.
const ROUND: Duration = Duration::from_millis(250);

/// The open calls of a node end after so many rounds without its answer, if other nodes have answered in so many.
const UNANSWERED_MAX: u32 = 6;
const MISSED_MAX: u32 = 2;

/// The most rounds for which calls wait while no node answers.
const AWAITED_MAX: u32 = 3;

/// A call begins a round if the last one is older than the first time, and waits for it after the second.
const RENEWED_AFTER: Duration = Duration::from_secs(1);
const STALE_AFTER: Duration = Duration::from_millis(1500);

/// Replaces both for the calls that an import makes even if the program makes none.
const IDLE_STALE_AFTER: Duration = Duration::from_mins(10);

/// The times between two long polls if the source has few events. A poll without an answer takes longer.
const IDLE_POLLS: std::ops::Range<Duration> = Duration::from_secs(1)..Duration::from_secs(7);

/// Pings all nodes. It must not block, and reports their answers to the roster later.
type Ping = dyn Fn(&Arc<Roster>) + Send + Sync;

/// The nodes of one callee, as one caller sees them. It pings them only while there are calls.
pub struct Roster {
    host: Arc<dyn Host>,
    ping: Box<Ping>,
    state: Mutex<State>,
    /// The number of rounds for which calls still wait.
    awaited: watch::Sender<u32>,
}

#[derive(Default)]
struct State {
    nodes: Vec<Node>,
    pinged_at: Option<Duration>,
    polled_at: Option<Duration>,
    has_round: bool,
    has_task: bool,
}

#[derive(Default)]
struct Node {
    name: Arc<str>,
    takes_calls: bool,
    /// The rounds that have begun since it last sent anything.
    unanswered: u32,
    /// Those of them that have ended with the answer of another node.
    missed: u32,
    /// Each open call has a receiver of one of these, and ends when the node is dropped.
    calls: watch::Sender<()>,
    idle_polls: watch::Sender<()>,
}

/// A call for which the [`Roster`] is up to date.
#[derive(Debug)]
pub struct PreparedCall<'a> {
    roster: &'a Arc<Roster>,
    is_idle_poll: bool,
}

impl Roster {
    /// The query that each import sends once a minute.
    pub const CONTRACT: &str = "catga.contract";
    /// The query that each copy of events always has open.
    pub const LONG_POLL: &str = "catga.events";

    /// Knows no nodes until they answer `ping`.
    pub fn new(host: Arc<dyn Host>, ping: Box<Ping>) -> Arc<Self> {
        Arc::new(Self { host, ping, state: Mutex::default(), awaited: watch::Sender::new(0) })
    }

    /// Waits until it is known which nodes can take a call of the message `name`.
    pub async fn prepare(self: &Arc<Self>, name: &str) -> PreparedCall<'_> {
        let is_idle_poll = {
            let mut state = self.state.lock();
            let now = self.host.now();
            let age = |at| now.saturating_sub(at);
            let is_idle_poll = name == Self::LONG_POLL
                && state.polled_at.replace(now).is_none_or(|at| IDLE_POLLS.contains(&age(at)));
            let is_idle =
                (is_idle_poll || name == Self::CONTRACT) && state.nodes.iter().any(Node::is_usable);
            let age = state.pinged_at.map_or(Duration::MAX, age);
            if age >= if is_idle { IDLE_STALE_AFTER } else { RENEWED_AFTER } {
                self.awaited.send_replace(if age >= STALE_AFTER { AWAITED_MAX } else { 0 });
                self.begin_round(&mut state);
            }
            is_idle_poll
        };
        drop(self.awaited.subscribe().wait_for(|rounds| *rounds == 0).await);
        PreparedCall { roster: self, is_idle_poll }
    }

    /// True for a direct command, which waits for a silent node. If its handler takes no `Tx`, no repetition can get
    /// its answer. With a `Tx`, the caller repeats the command meanwhile.
    pub fn outlasts_silence(request: &CallRequest) -> bool {
        let has = |name| request.headers.get(name).is_some();
        has(header::KEY) && !has(header::JOB_SINCE)
    }

    /// Notes that `node` has answered a call, which it also does while it shuts down.
    pub fn note_response(&self, node: &str) {
        self.note(node, None);
    }

    /// Notes that `node` takes calls.
    pub fn note_answer(&self, node: &str) {
        self.note(node, Some(true));
    }

    /// Notes that `node` takes no calls. That is no silence: a node that shuts down still answers its open calls.
    pub fn note_refusal(&self, node: &str) {
        self.note(node, Some(false));
    }

    /// True if `node` has answered or refused before, and has not fallen silent since.
    pub fn knows(&self, node: &str) -> bool {
        self.state.lock().nodes.iter().any(|known| &*known.name == node)
    }

    /// Notes that the ping will get no further answer.
    pub fn stop_waiting(&self) {
        self.awaited.send_if_modified(|rounds| std::mem::take(rounds) > 0);
    }

    /// Forgets all nodes and ends their calls, after the caller has lost its own connection.
    pub fn clear(&self) {
        let mut state = self.state.lock();
        state.nodes = Vec::new();
        state.pinged_at = None;
    }

    fn note(&self, node: &str, takes_calls: Option<bool>) {
        let mut state = self.state.lock();
        let node = state.node(node);
        node.takes_calls = takes_calls.unwrap_or(node.takes_calls);
        node.unanswered = 0;
        node.missed = 0;
        if state.nodes.iter().all(|node| node.has_answered() || !node.is_usable()) {
            self.stop_waiting();
        }
    }

    fn begin_round(self: &Arc<Self>, state: &mut State) {
        state.pinged_at = Some(self.host.now());
        state.has_round = true;
        state.nodes.iter_mut().for_each(|node| node.unanswered = node.unanswered.saturating_add(1));
        (self.ping)(self);
        self.start_task(state);
    }

    fn start_task(self: &Arc<Self>, state: &mut State) {
        if !std::mem::replace(&mut state.has_task, true) {
            drop(self.host.spawn("call-pings", Box::pin(self.clone().run())));
        }
    }

    /// Makes rounds while calls are open. It counts rounds and not time, since the caller may be frozen itself.
    async fn run(self: Arc<Self>) {
        let mut pause = ROUND;
        loop {
            self.host.sleep(pause).await;
            let mut state = self.state.lock();
            // A call may have begun a round meanwhile.
            let end = state.pinged_at.map_or(Duration::ZERO, |at| at + ROUND);
            pause = end.saturating_sub(self.host.now()).min(ROUND);
            if !pause.is_zero() {
                continue;
            }
            if std::mem::take(&mut state.has_round) && state.nodes.iter().any(Node::has_answered) {
                state
                    .nodes
                    .iter_mut()
                    .for_each(|node| node.missed += u32::from(node.unanswered > 0));
                state
                    .nodes
                    .retain(|node| node.unanswered < UNANSWERED_MAX || node.missed < MISSED_MAX);
                self.stop_waiting();
            }
            self.awaited.send_modify(|rounds| *rounds = rounds.saturating_sub(1));
            state.has_task = *self.awaited.borrow() > 0 || state.nodes.iter().any(Node::is_watched);
            if !state.has_task {
                return;
            }
            self.begin_round(&mut state);
            pause = ROUND;
        }
    }
}

impl PreparedCall<'_> {
    /// The nodes that answer and take calls.
    pub fn nodes(&self) -> Vec<Arc<str>> {
        let state = self.roster.state.lock();
        state.nodes.iter().filter(|node| node.is_usable()).map(|node| node.name.clone()).collect()
    }

    /// Ready when `node` has fallen silent, while another node answers.
    pub async fn silence_of(&self, node: &str) {
        let mut open = {
            let mut state = self.roster.state.lock();
            self.roster.start_task(&mut state);
            let node = state.node(node);
            if self.is_idle_poll { node.idle_polls.subscribe() } else { node.calls.subscribe() }
        };
        let _dropped = open.changed().await;
    }
}

impl State {
    fn node(&mut self, name: &str) -> &mut Node {
        let index = self.nodes.iter().position(|node| &*node.name == name).unwrap_or_else(|| {
            self.nodes.push(Node { name: name.into(), ..Node::default() });
            self.nodes.len() - 1
        });
        &mut self.nodes[index]
    }
}

impl Node {
    fn has_answered(&self) -> bool {
        self.takes_calls && self.unanswered == 0
    }

    fn is_usable(&self) -> bool {
        self.takes_calls && self.missed == 0
    }

    fn is_watched(&self) -> bool {
        !self.calls.is_closed() || (self.missed > 0 && !self.idle_polls.is_closed())
    }
}

catga_host::format_as!(Debug for Roster, |_| "Roster");
