//! The commands and queries of a contract, and their answers. Each is kept and checked like an event.

use std::any::{TypeId, type_name};

use catga_vocabulary::secret_fields::with_passwords;
use catga_vocabulary::{Format, RecordedEvent, Request, RequestVisitor, Wire, encoded};

use super::LastFold;
use super::event_type::{EventType, Part};

/// Gives the reply and the rejection of `M` type ids of their own.
struct ReplyOf<M>(M);
struct RejectionOf<M>(M);

impl EventType {
    pub(super) fn message<M: Request>() -> Self {
        let reread = |event: &RecordedEvent| {
            let read = match M::past_command(event.schema) {
                Some(read) => read(&event.payload),
                None if event.schema == M::VERSION => M::Format::decode_stored(&event.payload),
                None => return Err("no past schema has this version".to_owned()),
            };
            let message = read.map_err(|error| error.to_string())?;
            with_passwords(|| digest::<M::Format, M>(&message))
        };
        Self {
            id: TypeId::of::<M>(),
            version: M::VERSION,
            reads: |event| *event.name == *M::NAME,
            has_past: |_, version| M::past_command(version).is_some(),
            ..Self::new::<M::Format>(Part::Message, M::NAME, type_name::<M>(), reread)
        }
    }

    pub(super) fn reply<M: Request>() -> Self {
        let ty = type_name::<M::Reply>();
        let reread = reread::<M::Format, M::Reply>;
        Self {
            id: TypeId::of::<ReplyOf<M>>(),
            reads: |event| *event.name == Part::Reply.name_of(M::NAME),
            ..Self::new::<M::Format>(Part::Reply, M::NAME, ty, reread)
        }
    }

    pub(super) fn rejection<M: Request>() -> Self {
        let ty = type_name::<M::Error>();
        let reread = reread::<M::Format, M::Error>;
        Self {
            id: TypeId::of::<RejectionOf<M>>(),
            reads: |event| *event.name == Part::Rejection.name_of(M::NAME),
            ..Self::new::<M::Format>(Part::Rejection, M::NAME, ty, reread)
        }
    }
}

fn reread<F: Format, T: Wire>(event: &RecordedEvent) -> Result<u64, String> {
    digest::<F, T>(&F::decode_stored(&event.payload).map_err(|error| error.to_string())?)
}

fn digest<F: Format, T: Wire>(value: &T) -> Result<u64, String> {
    Ok(F::digest(&encoded::<F, _>(value).map_err(|error| error.to_string())?))
}

impl RequestVisitor for LastFold<'_> {
    fn visit<M: Request>(&mut self) {
        // A type without a size has at most one value.
        let reply = (size_of::<M::Reply>() > 0).then(EventType::reply::<M>);
        let rejection = (size_of::<M::Error>() > 0).then(EventType::rejection::<M>);
        for ty in [Some(EventType::message::<M>()), reply, rejection].into_iter().flatten() {
            self.add(ty);
        }
    }
}
