//! Sends a node's claim to all nodes that serve its application, and collects their answers.

use std::time::Duration;

use async_nats::{HeaderMap, Message};
use bytes::Bytes;
use catga_calls::CallHandler;

use super::{NatsCalls, wire};
use crate::connection::link::{Link, RequestError};

/// Longer than a round trip between continents.
const ANSWER_WAIT: Duration = Duration::from_secs(1);

pub(super) async fn send(calls: &NatsCalls, claim: Bytes) -> Result<Option<Bytes>, String> {
    let connection = calls.connection().await?;
    let application = &calls.shared.application;
    let link = connection.link();
    let subject = wire::claims(application);
    let mut denials = link.denials();
    // With `allow_responses` the server denies the subject, and would log each further claim.
    if denials.borrow().has_named(&subject) {
        return Ok(None);
    }
    let pending = link.send_to(application, subject.clone(), HeaderMap::new(), claim);
    let pending = pending.map_err(|why| calls.unreachable(why))?;
    let answer = tokio::select! {
        answer = pending.wait(connection.thread(), ANSWER_WAIT) => answer,
        _ = denials.wait_for(|denials| denials.has_named(&subject)) => Err(RequestError::NoResponders),
    };
    link.forget_denial_of(&subject);
    match answer {
        Ok(answer) => Ok(Some(answer.payload)),
        Err(RequestError::NoResponders | RequestError::TimedOut(_)) => Ok(None),
        Err(why) => Err(calls.unreachable(why)),
    }
}

pub(super) fn answer(link: &Link, application: &str, claim: Message, handler: &dyn CallHandler) {
    if let Some(reply) = claim.reply.filter(|reply| wire::is_inbox_of(reply, application))
        && let Some(answer) = handler.answer_claim(&claim.payload)
    {
        // If it cannot be sent, the next claim gets an answer.
        let _ = link.enqueue(link.client().publish(reply, answer));
    }
}
