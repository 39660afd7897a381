//! Answers the pings of callers, and takes the calls that are meant for this node.

use std::collections::HashMap;
use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;
use std::time::Instant;

use async_nats::{Message, Subject, Subscriber};
use bytes::Bytes;
use catga_host::Host;
use futures_util::StreamExt;
use tokio::sync::watch;

use crate::calls::wire;
use crate::connection::link::{Link, RequestError};

/// The most subjects with a permit. The calls on further ones go through the queue group.
const PERMITS_MAX: usize = 1 << 16;

/// The subjects at which callers reach this node alone.
pub(in crate::calls) struct NodeAddress {
    link: Link,
    application: String,
    /// It answers the pings, so that a node whose handlers block all threads counts as frozen.
    host: Option<Arc<dyn Host>>,
    id: u64,
    /// Gives each caller a secret part of the address, in case others may publish its reply subjects.
    secrets: RandomState,
    pings: Subscriber,
    losses: watch::Receiver<()>,
    /// None once the node has stopped serving.
    calls: Option<Subscriber>,
}

/// The subjects of the queue group on which their callers have recently published, and until when that counts.
#[derive(Default)]
pub(in crate::calls) struct Permits(HashMap<Bytes, Instant>);

impl NodeAddress {
    pub(in crate::calls) fn new(
        link: &Link,
        application: &str,
        host: Option<Arc<dyn Host>>,
    ) -> Result<Self, RequestError> {
        let secrets = RandomState::new();
        let losses = link.losses();
        let id = secrets.hash_one(0);
        let calls = Some(link.subscribe(wire::node_calls(application, id))?);
        let pings = link.subscribe(wire::pings(application, "*"))?;
        let link = link.clone();
        let application = application.to_owned();
        Ok(Self { link, application, host, id, secrets, pings, losses, calls })
    }

    /// The next call, with the subject that it would have in the queue group. It answers pings meanwhile.
    pub(in crate::calls) async fn next(&mut self) -> Option<Message> {
        loop {
            tokio::select! {
                biased;
                ping = self.pings.next() => self.answer(ping?),
                Ok(()) = self.losses.changed(), if self.calls.is_some() => self.renew(),
                Some(call) = async { self.calls.as_mut()?.next().await } => {
                    if let Some(call) = self.read(call) {
                        return Some(call);
                    }
                }
            }
        }
    }

    /// Takes no further calls, and returns those that have arrived.
    pub(in crate::calls) async fn close(&mut self) -> Vec<Message> {
        let Some(mut calls) = self.calls.take() else { return Vec::new() };
        // It fails only if the client has ended, and then so has the subscription.
        let _ = calls.drain().await;
        calls.collect::<Vec<_>>().await.into_iter().filter_map(|call| self.read(call)).collect()
    }

    /// Calls were lost with the connection. Their callers notice that when the former address falls silent.
    fn renew(&mut self) {
        let id = self.secrets.hash_one(self.id);
        if let Some(calls) = self.link.subscribe_later(wire::node_calls(&self.application, id)) {
            self.id = id;
            self.calls = Some(calls);
        }
    }

    fn address_for(&self, caller: &str) -> String {
        wire::address(self.id, self.secrets.hash_one(caller))
    }

    fn answer(&self, ping: Message) {
        if let Some(caller) = wire::sender_of(&ping.subject)
            && let Some(reply) = ping.reply.filter(|reply| wire::is_inbox_of(reply, caller))
        {
            let prefix = if self.calls.is_some() { "" } else { wire::LEAVING };
            let answer = format!("{prefix}{}", self.address_for(caller));
            let link = self.link.clone();
            // If it cannot be sent, the caller should avoid this node.
            let send = move || _ = link.enqueue(link.client().publish(reply, answer.into()));
            match &self.host {
                Some(host) => drop(host.spawn("call-ping", Box::pin(async move { send() }))),
                None => send(),
            }
        }
    }

    fn read(&self, call: Message) -> Option<Message> {
        let (caller, address, name) = wire::read_node_subject(&call.subject)?;
        let subject = wire::subject(&self.application, caller, &name).into();
        (address == self.address_for(caller)).then_some(Message { subject, ..call })
    }
}

impl Permits {
    /// Tells all nodes that a proof has arrived on `subject`, and answers it.
    pub(in crate::calls) fn announce(
        link: &Link,
        application: &str,
        subject: &str,
        reply: Subject,
    ) {
        // If one cannot be sent, the caller repeats its proof.
        let client = link.client();
        let subject = subject.to_owned();
        let _ = link.enqueue(client.publish(wire::claims(application), subject.into()));
        let _ = link.enqueue(client.publish(reply, Bytes::new()));
    }

    /// Notes the `subject` that a node has announced.
    pub(in crate::calls) fn add(&mut self, subject: &[u8]) {
        let now = Instant::now();
        let time = wire::permit_time(&String::from_utf8_lossy(subject));
        if self.0.len() >= self.0.capacity().min(PERMITS_MAX) {
            self.0.retain(|_, until| *until > now);
        }
        if let Some(time) = time
            && self.0.len() < PERMITS_MAX
        {
            self.0.insert(Bytes::copy_from_slice(subject), now + time);
        }
    }

    pub(in crate::calls) fn covers(&self, subject: &str) -> bool {
        self.0.get(subject.as_bytes()).is_some_and(|until| *until > Instant::now())
            || wire::permit_time(subject).is_none()
    }
}
