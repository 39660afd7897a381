//! Pings the nodes of each callee, and gets permits by proving on which subjects this caller may publish.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use async_nats::{Message, Subscriber};
use bytes::Bytes;
use catga_calls::Roster;
use catga_host::{Host, TokioHost};
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use parking_lot::Mutex;
use tokio::sync::OnceCell;

use crate::NatsConnection;
use crate::calls::{batch, wire};
use crate::connection::link::Link;

/// The queue group spreads the copies of a proof, so that they get past a frozen node and find a node that refuses
/// proofs.
const PROOF_COPIES: usize = 8;

/// The longest wait for a single copy that goes ahead, since the server would deny each copy with an error.
const DENIAL_WAIT: Duration = Duration::from_millis(250);

/// The longest waits for the first answer to a proof, and for each further one.
const FIRST_WAIT: Duration = Duration::from_millis(500);
const FURTHER_WAIT: Duration = Duration::from_millis(20);

/// The callees of one connection.
pub(in crate::calls) struct Callees {
    link: Link,
    application: String,
    /// The host of the connection's thread, which no handler blocks.
    host: Arc<dyn Host>,
    /// The subject of the answers to pings, with the callee in place of its `*`.
    inbox: String,
    rosters: Mutex<HashMap<String, Arc<Roster>>>,
    /// The proof for each subject. Concurrent calls wait for the same proof.
    proofs: Mutex<HashMap<String, Arc<OnceCell<Proof>>>>,
}

struct Proof {
    is_accepted: bool,
    until: Instant,
}

impl Callees {
    /// Starts a task, which ends with the connection. It fails during an outage.
    pub(in crate::calls) async fn start(
        connection: &NatsConnection,
        application: &str,
    ) -> Result<Arc<Self>, ()> {
        let host = Arc::new(connection.spawn(async { TokioHost::current() }).await.map_err(drop)?);
        let link = connection.link().clone();
        let application = application.to_owned();
        let inbox = format!("{}.nodes", link.client().new_inbox());
        let answers = link.subscribe(inbox.clone()).map_err(drop)?;
        let (rosters, proofs) = Default::default();
        let callees = Arc::new(Self { link, application, host, inbox, rosters, proofs });
        connection.thread().spawn(callees.clone().receive_all(answers));
        Ok(callees)
    }

    /// None if the server denies the subjects of its nodes.
    pub(in crate::calls) fn roster(&self, callee: &str) -> Option<Arc<Roster>> {
        if self.link.denials().borrow().denies_pings_to(callee) {
            return None;
        }
        let new = || {
            let link = self.link.clone();
            let subject = wire::pings(callee, &self.application);
            let inbox = self.inbox.replace('*', callee);
            let ping = move |_: &Arc<Roster>| {
                let subject = subject.clone();
                let inbox = inbox.clone();
                // A round without any answer counts against no node.
                let _ =
                    link.enqueue(link.client().publish_with_reply(subject, inbox, Bytes::new()));
            };
            Roster::new(self.host.clone(), Box::new(ping))
        };
        Some(self.rosters.lock().entry(callee.to_owned()).or_insert_with(new).clone())
    }

    /// True if the nodes of `callee` take the calls of `subject` at their own addresses.
    pub(in crate::calls) async fn has_permit(
        &self,
        connection: &NatsConnection,
        (callee, subject): (&str, &str),
    ) -> bool {
        let Some(time) = wire::permit_time(subject) else { return true };
        let proof = {
            let mut proofs = self.proofs.lock();
            let proof = proofs.entry(subject.to_owned()).or_default();
            if proof.get().is_some_and(|proof| proof.until <= Instant::now()) {
                *proof = Arc::default();
            }
            proof.clone()
        };
        proof.get_or_init(|| Box::pin(prove(connection, (callee, subject), time))).await.is_accepted
    }

    /// Notes that a node lacks the permit for `subject`, as one does that has just joined.
    pub(in crate::calls) fn forget_permit(&self, subject: &str) {
        if let Some(proof) = self.proofs.lock().get_mut(subject).filter(|proof| proof.initialized())
        {
            *proof = Arc::default();
        }
    }

    async fn receive_all(self: Arc<Self>, mut answers: Subscriber) {
        let mut losses = self.link.losses();
        let mut denials = self.link.denials();
        loop {
            tokio::select! {
                biased;
                Ok(()) = losses.changed() => self.rosters.lock().values().for_each(|roster| roster.clear()),
                Some(answer) = answers.next() => self.receive(&answer),
                Ok(()) = denials.changed() => {
                    let rosters = self.rosters.lock();
                    let denied = rosters.iter().filter(|roster| denials.borrow().denies_pings_to(roster.0));
                    denied.for_each(|(_, roster)| roster.stop_waiting());
                }
                else => return,
            }
        }
    }

    fn receive(&self, answer: &Message) {
        let callee = wire::sender_of(&answer.subject).unwrap_or_default();
        let Some(roster) = self.rosters.lock().get(callee).cloned() else { return };
        let leaving = answer.payload.strip_prefix(wire::LEAVING.as_bytes());
        match wire::read_address(leaving.unwrap_or(&answer.payload)) {
            // If this were the first answer to a new caller, the roster would stop waiting for the other nodes. The
            // call would then go to the queue group, and perhaps to a frozen node.
            Some(node) if leaving.is_some() && !roster.knows(&node) => {}
            Some(node) if leaving.is_some() => roster.note_refusal(&node),
            Some(node) => roster.note_answer(&node),
            // The server says "no responders".
            None => roster.stop_waiting(),
        }
    }
}

/// Sends empty batches through the queue group. A node without an address refuses them, and runs nothing.
async fn prove(
    connection: &NatsConnection,
    (callee, subject): (&str, &str),
    permit_time: Duration,
) -> Proof {
    let link = connection.link();
    let headers = batch::request_headers();
    let began = Instant::now();
    let send = |_| link.send_to(callee, subject.to_owned(), headers.clone(), Bytes::new()).ok();
    let is_denied = || link.denials().borrow().has_named_since(subject, began);
    if let Some(ahead) = send(0) {
        drop(ahead.wait(connection.thread(), DENIAL_WAIT).await);
    }
    let copies = if is_denied() { 0 } else { PROOF_COPIES };
    let mut answers: FuturesUnordered<_> =
        (0..copies).filter_map(send).map(|request| request.response()).collect();
    let kept = |is_accepted, time| Proof { is_accepted, until: Instant::now() + time };
    let mut accepted = None;
    let mut wait = FIRST_WAIT;
    while let Some(Some(Some(answer))) = connection.thread().timeout(wait, answers.next()).await
        && answer.status.is_none()
    {
        if answer.headers.is_some() {
            return kept(false, permit_time / 6);
        }
        accepted = Some(kept(true, permit_time * 5 / 6));
        wait = FURTHER_WAIT;
    }
    // Without an answer, the next call tries again, unless the server has just denied the subject.
    accepted
        .unwrap_or_else(|| kept(false, if is_denied() { permit_time / 6 } else { Duration::ZERO }))
}
