use std::collections::BTreeMap;
use std::sync::Arc;

use catga_vocabulary::{Context, Message, MessageId, NewEvent, Offset, StreamEvent, Timestamp, Tx};

use crate::past::PastEvents;
use crate::value::{DecodePayload, Value};

/// An encoded event, and how its payload is decoded.
#[derive(Clone, Debug)]
pub(crate) struct EncodedEvent {
    pub(crate) event: NewEvent,
    pub(crate) read: DecodePayload,
}

impl EncodedEvent {
    /// Encodes the event in a transaction, with its format, stream and tags.
    #[track_caller]
    pub(crate) fn of<E: StreamEvent>(event: E) -> Self {
        let id = MessageId::default();
        let now = Timestamp::default();
        let mut tx =
            Tx::new(id, 0, now, Offset::ZERO, Context::default(), Arc::<PastEvents>::default());
        tx.append(event);
        let staged = tx.finish().map(|staged| staged.events);
        match staged.as_deref() {
            Ok([event]) => Self { event: event.clone(), read: Value::read::<E::Format> },
            Ok(_) => unreachable!("one event was appended"),
            Err(fault) => panic!("the event `{}` cannot be recorded: {fault}", E::NAME),
        }
    }
}

/// The decoders of payloads, by event name.
#[derive(Clone, Debug, Default)]
pub(crate) struct PayloadDecoders {
    by_name: BTreeMap<String, DecodePayload>,
    /// The format of the message under test, which its events usually share.
    pub(crate) fallback: Option<DecodePayload>,
}

impl PayloadDecoders {
    pub(crate) fn add(&mut self, written: &EncodedEvent) {
        self.by_name.insert(written.event.name.to_string(), written.read);
    }

    /// The payload, if it can be decoded.
    pub(crate) fn value(&self, event: &NewEvent) -> Option<Value> {
        let read = self.by_name.get(&*event.name).or(self.fallback.as_ref())?;
        read(&event.payload).ok()
    }

    /// Describes the event: its name, its stream and its payload.
    pub(crate) fn describe(&self, event: &NewEvent) -> String {
        let payload = match self.value(event) {
            Some(value) => value.to_string(),
            None => format!("({} bytes)", event.payload.len()),
        };
        format!("`{}` in {} {payload}", event.name, event.stream)
    }
}

/// The decoder for the message `M` and its answers.
pub(crate) fn reader<M: Message>() -> DecodePayload {
    Value::read::<M::Format>
}
