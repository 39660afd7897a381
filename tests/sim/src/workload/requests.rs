//! The clients of accounts, wallets and names. Each retries its request under one key, at any node, until it has an
//! answer.

use std::time::Duration;

use catga::FaultCode;
use catga::bridges::BrokerMessage;
use catga::prelude::*;
use fastrand::Rng;

use super::accounts::{Change, ChangeAccount, Refused, SAVINGS};
use super::features::{Feature, Features};
use super::names::{CLAIMED_NAME, Toggle};
use super::program::{QUEUE, TOPIC};
use super::reads::Read;
use super::releases::{Release, first, second};
use super::tenants::{as_tenant, id_of_person, person_number, tenant_of};
use super::world::World;
use crate::cluster::Endpoints;

const DEADLINE: Duration = Duration::from_secs(1);

/// The numbers of wallets begin here.
const WALLETS: u64 = 1 << 20;

/// New accounts and people come into use after this many requests.
const GENERATION: u64 = 40;

#[derive(Clone, Debug)]
pub(crate) enum Request {
    Change(ChangeAccount),
    /// A change that goes through the broker. A queue gets it twice.
    Post {
        change: ChangeAccount,
        is_queued: bool,
    },
    Pay {
        wallet: u64,
        token: u64,
        euros: i64,
        delay_ms: Option<u64>,
    },
    Toggle(Toggle),
    Erase {
        person: u64,
    },
    Read(Read),
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Response {
    /// Holds the balance after a change of an account.
    Done(Option<i64>),
    Refused(Refused),
    /// Another release has recorded the answer, and this one cannot tell whether the command is the same.
    Unreadable,
    /// The person to erase has no data.
    Nobody,
}

impl Request {
    /// Draws the requests that are sent at about the same time, and so often conflict. Their tokens begin at `first`.
    pub(crate) fn draw_burst(first: u64, features: Features, rng: &mut Rng) -> Vec<Self> {
        let (kind, generation) = (rng.u8(0..10), first / GENERATION);
        let account = if rng.u8(0..4) == 0 { SAVINGS } else { 1 + 3 * generation + rng.u64(..3) };
        let (name, takes) = (rng.u32(..=CLAIMED_NAME), rng.bool());
        let request = |token| match kind {
            0 | 1 if features.has(Feature::Guards) => Self::Toggle(Toggle::new(token, name, takes)),
            2 | 3 => {
                let is_sent = features.has(Feature::Sends) && rng.bool();
                let delay_ms = is_sent.then(|| rng.u64(0..3_000));
                Self::Pay { wallet: WALLETS + rng.u64(..2), token, euros: rng.i64(1..9), delay_ms }
            }
            4 if features.has(Feature::Bridges) => {
                let change = Change::Move(rng.i64(1..100));
                let change = ChangeAccount { account: SAVINGS, token, change, person: None };
                Self::Post { change, is_queued: rng.bool() }
            }
            5 if features.has(Feature::Erasure) && token == first => {
                Self::Erase { person: person_number(generation + rng.u64(..3), account) }
            }
            _ => {
                let change = match rng.u8(0..12) {
                    0 | 1 if features.has(Feature::Ending) && account != SAVINGS => Change::Close,
                    2 if features.has(Feature::Ending) => Change::Carry,
                    _ => Change::Move(rng.i64(-70..100)),
                };
                let id = features.has(Feature::Erasure).then(|| generation + rng.u64(..4));
                let person = id.map(|id| person_number(id, account));
                Self::Change(ChangeAccount { account, token, change, person })
            }
        };
        let mut burst: Vec<_> = (first..first + 1 + u64::from(kind) % 3).map(request).collect();
        if features.has(Feature::History) && rng.bool() {
            burst.push(Self::Read(Read::draw(account, rng)));
        }
        burst
    }

    /// The request that makes a stream long enough for a snapshot.
    pub(crate) fn interest(token: u64) -> Self {
        let change = Change::Interest;
        Self::Change(ChangeAccount { account: SAVINGS, token, change, person: None })
    }

    /// The token in the event of the request.
    pub(crate) fn token(&self) -> Option<u64> {
        match self {
            Self::Change(change) | Self::Post { change, .. } => Some(change.token),
            Self::Pay { token, .. } | Self::Toggle(Toggle { token, .. }) => Some(*token),
            Self::Erase { .. } | Self::Read(_) => None,
        }
    }

    pub(crate) async fn send(&self, nodes: Endpoints<'_>, world: &World) -> Response {
        if let Self::Post { change, is_queued } = self {
            let mut message = BrokerMessage::default();
            message.id = Some(format!("message-{}", change.token));
            message.set_json(change).expect("a change is JSON");
            match is_queued {
                true => (0..2).for_each(|_| world.broker.queue(QUEUE).push(message.clone())),
                false => world.broker.topic(TOPIC).push(message),
            }
            return Response::Done(None);
        }
        if let Self::Read(read) = self {
            Box::pin(read.run(nodes, world)).await;
            return Response::Done(None);
        }
        nodes.retry(|node, release| self.clone().attempt(node, release)).await
    }

    async fn attempt(self, node: Node, release: Release) -> Option<Response> {
        let key = self.token().unwrap_or_default().to_string();
        match self {
            Self::Change(change) | Self::Post { change, .. } => {
                let correlation = change.account.to_string();
                // The handler finds the tenant of the other half, as it does for the messages of the broker.
                let tenant = change.token.is_multiple_of(2).then(|| tenant_of(change.account));
                let mut call = node.send(change).key(key).correlation(correlation);
                call.context_mut().tenant = tenant.map(Into::into);
                response(call.deadline(DEADLINE).await.map(Some))
            }
            Self::Toggle(toggle) => {
                response(node.send(toggle).key(key).deadline(DEADLINE).await.map(|()| None))
            }
            Self::Pay { wallet, token, euros, delay_ms } => {
                let paid = match release {
                    Release::First => {
                        let pay = first::Pay { wallet, token, amount: euros, delay_ms };
                        node.send(pay).key(key).deadline(DEADLINE).await
                    }
                    Release::Second => {
                        let pay = second::Pay { wallet, token, amount: euros * 100, delay_ms };
                        node.send(pay).key(key).deadline(DEADLINE).await
                    }
                };
                match paid.map_err(Failure::into_fault) {
                    Ok(()) => Some(Response::Done(None)),
                    Err(fault) => {
                        // `unreadable` usually means that the command has run, and that this release cannot read its
                        // answer. A node whose log was trimmed away stops with the same code, so that is no answer.
                        let has_stopped = fault.message().contains("was cut beyond the state");
                        // The release has changed the amount, so the node cannot tell that this is a retry.
                        let may_be_retry = fault.code() == FaultCode::PayloadMismatch
                            && fault.outcome() == catga::errors::Outcome::Unknown;
                        let has_run =
                            may_be_retry || (fault.code() == FaultCode::Unreadable && !has_stopped);
                        has_run.then_some(Response::Unreadable)
                    }
                }
            }
            Self::Read(_) => unreachable!("a reader makes its own attempts"),
            Self::Erase { person } => {
                let erase =
                    async { node.people().erase(&id_of_person(person), "on request").await };
                match as_tenant(tenant_of(person), erase).await {
                    Ok(()) => Some(Response::Done(None)),
                    Err(fault) => {
                        (fault.code() == FaultCode::InvalidMessage).then_some(Response::Nobody)
                    }
                }
            }
        }
    }
}

/// Returns `None` for a fault.
fn response(answer: Answer<Option<i64>, Refused>) -> Option<Response> {
    match answer {
        Ok(balance) => Some(Response::Done(balance)),
        Err(Failure::Domain(refused)) => Some(Response::Refused(refused)),
        Err(Failure::Fault(_)) => None,
    }
}
