//! Keeps an outbox from reconnecting during an [alarm](https://www.rabbitmq.com/docs/alarms). RabbitMQ then reads
//! nothing from a connection that has published, not even its close. Each further connection would stay open, and store
//! one more copy of the messages afterwards.

use std::sync::{Arc, Mutex, PoisonError};

use catga_broker::Unavailable;

use crate::options::Link;

/// Keeps the blocked connection of an outbox, which learns when the alarm ends.
#[derive(Default)]
pub(crate) struct Alarm(Mutex<Option<Arc<Link>>>);

impl Alarm {
    /// Keeps `link` if the server blocks it.
    pub(crate) fn watch(&self, link: &Arc<Link>) {
        if is_blocked(link) {
            *self.0.lock().unwrap_or_else(PoisonError::into_inner) = Some(link.clone());
        }
    }

    /// Fails while the alarm lasts.
    pub(crate) fn check(&self) -> Result<(), Unavailable> {
        let mut kept = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        kept.take_if(|link| !is_blocked(link));
        let why = "it blocks all publishers, since it is low on memory or disk space";
        kept.as_ref().map_or(Ok(()), |_| Err(Unavailable::new(why)))
    }
}

/// Missing heartbeats end a blocked connection too.
fn is_blocked(link: &Link) -> bool {
    let status = link.connection.status();
    status.connected() && status.blocked()
}
