use std::any::{Any, TypeId};
use std::collections::HashMap;
use std::fmt;
use std::future::poll_fn;
use std::hash::{BuildHasherDefault, Hasher};
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{self, Poll};

use crate::dispatch::{Deliver, InPlaceSubscriber, no_handler};
use crate::{
    Answer, Dispatch, Envelope, Event, Failure, Layer, Request, Slot, Subscriber, SubscriberError,
};

/// Maps types to values.
#[derive(Default)]
pub struct TypeMap {
    values: HashMap<TypeId, Box<dyn Any + Send + Sync>, BuildHasherDefault<TypeIdHasher>>,
}

impl TypeMap {
    /// Returns the value of type `T` for the key type `K`.
    #[inline]
    pub fn get<K: 'static, T: Send + Sync + 'static>(&self) -> Option<&T> {
        self.values.get(&TypeId::of::<K>())?.downcast_ref()
    }

    /// Returns the value for the key type `K`, and inserts a default first if it is missing.
    pub fn entry<K: 'static, T: Default + Send + Sync + 'static>(&mut self) -> Option<&mut T> {
        let value = self.values.entry(TypeId::of::<K>()).or_insert_with(|| Box::<T>::default());
        value.downcast_mut()
    }

    /// Inserts or replaces the value for the key type `K`.
    pub fn insert<K: 'static, T: Send + Sync + 'static>(&mut self, value: T) {
        self.values.insert(TypeId::of::<K>(), Box::new(value));
    }

    /// True if there is a value for the key type.
    pub fn contains(&self, key: TypeId) -> bool {
        self.values.contains_key(&key)
    }
}

impl fmt::Debug for TypeMap {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TypeMap").field("len", &self.values.len()).finish()
    }
}

/// Passes a `TypeId` through, since it is a hash.
#[derive(Default)]
pub(crate) struct TypeIdHasher(u64);

impl Hasher for TypeIdHasher {
    fn write(&mut self, bytes: &[u8]) {
        for byte in bytes {
            self.0 = self.0.rotate_left(8) ^ u64::from(*byte);
        }
    }

    fn write_u64(&mut self, hash: u64) {
        self.0 = hash;
    }

    fn finish(&self) -> u64 {
        self.0
    }
}

/// Finds the handler of a message and the subscribers of an ephemeral event by type.
///
/// It does not change after the start of the node, so that dispatch needs no lock.
#[derive(Debug, Default)]
pub struct Registry {
    requests: TypeMap,
    events: TypeMap,
    key_seed: Option<u64>,
}

type Handler<M> = Box<dyn Dispatch<M>>;
type Subscribers<E> = Vec<Box<dyn Deliver<E>>>;

impl Registry {
    /// Sets the handler of `M`.
    pub fn insert<M: Request>(&mut self, handler: impl Dispatch<M>) {
        self.requests.insert::<M, Handler<M>>(Box::new(handler));
    }

    /// Takes the handler of `M` out, so that another one can wrap it.
    pub fn remove<M: Request>(&mut self) -> Option<Box<dyn Dispatch<M>>> {
        Some(*self.requests.values.remove(&TypeId::of::<M>())?.downcast().ok()?)
    }

    /// True if the message type has a handler.
    pub fn handles(&self, message: TypeId) -> bool {
        self.requests.contains(message)
    }

    /// Adds a subscriber of ephemeral events, inside `layers`.
    pub fn subscribe<H: Subscriber, L: Layer>(&mut self, subscriber: H, layers: Arc<L>) {
        if let Some(subscribers) = self.events.entry::<H::Event, Subscribers<H::Event>>() {
            subscribers.push(Box::new(InPlaceSubscriber::new(subscriber, layers)));
        }
    }

    /// Sets the random part of the keys of ephemeral deliveries, which must differ between nodes and starts.
    pub fn seed_keys(&mut self, seed: u64) {
        self.key_seed = Some(seed);
    }

    /// Starts the handler of `message` in `slot`. Returns a fault if there is none.
    #[inline]
    pub fn start<'a, M: Request>(
        &'a self,
        message: M,
        envelope: Option<Box<Envelope>>,
        slot: Pin<&mut Slot<'a, Answer<M::Reply, M::Error>>>,
        cx: &mut task::Context<'_>,
    ) -> Poll<Answer<M::Reply, M::Error>> {
        match self.requests.get::<M, Handler<M>>() {
            Some(handler) => handler.start(message, envelope, slot, cx),
            None => Poll::Ready(Err(Failure::Fault(no_handler::<M>()))),
        }
    }

    /// Delivers an ephemeral event to each of its subscribers, in the order in which they were added.
    ///
    /// # Errors
    /// The errors of all subscribers that failed. The other subscribers have received the event.
    pub async fn publish<E: Event>(&self, event: &E) -> Result<(), Vec<SubscriberError>> {
        let Some(subscribers) = self.events.get::<E, Subscribers<E>>() else {
            return Ok(());
        };
        let mut errors = Vec::new();
        for subscriber in subscribers {
            let delivery = subscriber.next_delivery(self.key_seed);
            let mut slot = pin!(Slot::new());
            let mut started = false;
            let delivered = poll_fn(|cx| {
                if std::mem::replace(&mut started, true) {
                    slot.as_mut().poll(cx).expect("a pending delivery is in its slot")
                } else {
                    subscriber.start(event, &delivery, slot.as_mut(), cx)
                }
            });
            if let Err(error) = delivered.await {
                errors.push(error);
            }
        }
        if errors.is_empty() { Ok(()) } else { Err(errors) }
    }
}
