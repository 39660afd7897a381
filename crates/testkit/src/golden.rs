//! Files with the events and messages of former releases, which the program must still read.

mod check;
mod event_type;
mod fields;
mod files;
mod forms;
mod messages;

use std::any::TypeId;
use std::env;
use std::path::PathBuf;

use bytes::Bytes;
use catga_vocabulary::secret_fields::with_passwords;
use catga_vocabulary::{
    Aggregate, DeclaredContract, EventVisitor, Format, Projection, Request, StreamEvent,
    StreamPlace, TableProjection, Wire, encoded,
};

use self::event_type::EventType;
use crate::encoded_event::EncodedEvent;

/// Checks that the program can still read the events of former releases.
///
/// A directory beside the tests has a small file for each event and version. The first run writes it from the
/// sample, and you commit it. From then on [`check`](Self::check) fails if a change of a type would break the
/// history of a running system. Files of former versions stay, and are read with past schemas.
///
/// ```no_run
/// # use catga::prelude::*;
/// # #[derive(Event, Serialize, Deserialize)]
/// # #[event(name = "order.placed", stream = Order, key = order)]
/// # struct Placed { order: u32, quantity: u32 }
/// # #[derive(Event, Serialize, Deserialize)]
/// # #[event(name = "order.paid", stream = Order, key = order)]
/// # struct Paid { order: u32 }
/// # #[derive(Clone, Default)]
/// # struct Order;
/// # #[aggregate(name = "order")]
/// # impl Order { fn placed(&mut self, _: &Placed) {} fn paid(&mut self, _: &Paid) {} }
/// # #[derive(Default, Serialize, Deserialize)]
/// # struct Sales(u32);
/// # #[projection(name = "sales")]
/// # impl Sales { fn placed(&mut self, event: &Placed) { self.0 += event.quantity; } }
/// use catga_testkit::Golden;
///
/// Golden::in_dir("tests/events")
///     .sample(Placed { order: 7, quantity: 2 })
///     .sample(Paid { order: 7 })
///     .aggregate::<Order>()
///     .projection::<Sales>()
///     .check();
/// ```
#[derive(Debug)]
pub struct Golden {
    dir: PathBuf,
    writes: bool,
    samples: Vec<Sample>,
    types: Vec<EventType>,
    folds: Vec<Fold>,
}

/// A value in its current schema.
#[derive(Debug)]
struct Sample {
    payload: Bytes,
    ty: EventType,
}

/// An aggregate, a projection or a contract, and the types that it needs.
#[derive(Debug)]
struct Fold {
    name: String,
    events: Vec<TypeId>,
}

impl Golden {
    /// Checks the files in `dir`, which no other test may use. A relative path begins at the crate's directory.
    pub fn in_dir(dir: impl Into<PathBuf>) -> Self {
        Self {
            dir: dir.into(),
            writes: !is_ci(env::var("CI").ok().as_deref()),
            samples: Vec::new(),
            types: Vec::new(),
            folds: Vec::new(),
        }
    }

    /// Adds an event. Give each optional field a value, and add a sample for each variant of an enum.
    ///
    /// # Panics
    /// If the event cannot be encoded.
    #[must_use]
    #[track_caller]
    pub fn sample<E: StreamEvent>(mut self, event: E) -> Self {
        let ty = self.add(EventType::of::<E>());
        self.samples.push(Sample { payload: EncodedEvent::of(event).event.payload, ty });
        self
    }

    /// Adds a command or a query that other applications send. A new field then needs a new version, since an older
    /// callee would ignore it.
    ///
    /// # Panics
    /// If the value cannot be encoded, as for its [`reply`](Self::reply) and its [`rejection`](Self::rejection).
    #[must_use]
    #[track_caller]
    pub fn message<M: Request>(self, message: M) -> Self {
        // A contract may have a password. That of a sample is no secret.
        with_passwords(|| self.with::<M::Format, _>(EventType::message::<M>(), &message))
    }

    /// Adds a reply of `M`. It may only gain optional fields, since a recorded answer has no version.
    #[must_use]
    #[track_caller]
    pub fn reply<M: Request>(self, reply: M::Reply) -> Self {
        self.with::<M::Format, _>(EventType::reply::<M>(), &reply)
    }

    /// Adds a rejection of `M`. Add one for each variant.
    #[must_use]
    #[track_caller]
    pub fn rejection<M: Request>(self, rejection: M::Error) -> Self {
        self.with::<M::Format, _>(EventType::rejection::<M>(), &rejection)
    }

    /// Adds a contract. Each of its messages needs a sample, and so do their replies and rejections.
    #[must_use]
    pub fn contract<C: DeclaredContract>(mut self) -> Self {
        C::visit(&mut self.fold("contract", C::NAME));
        self
    }

    /// Adds an aggregate. Each event that it folds needs a sample.
    #[must_use]
    pub fn aggregate<A: Aggregate>(mut self) -> Self {
        A::visit_events(&mut self.fold("aggregate", A::CATEGORY));
        self
    }

    /// Adds a projection. Each event that it folds needs a sample.
    #[must_use]
    pub fn projection<P: Projection>(mut self) -> Self {
        P::visit_events(&mut self.fold("projection", P::NAME));
        self
    }

    /// Adds a table. Each event that it folds needs a sample.
    #[must_use]
    pub fn table<T: TableProjection>(mut self) -> Self {
        T::visit_events(&mut self.fold("table", T::NAME));
        self
    }

    /// Sets whether missing files are written. By default they are, unless the variable `CI` is set: files written in
    /// CI are never committed.
    #[must_use]
    pub fn write_missing(mut self, writes: bool) -> Self {
        self.writes = writes;
        self
    }

    /// Reads all files, and writes those that are missing.
    ///
    /// Of the event in each file, only `payload` is decoded.
    ///
    /// # Panics
    /// In these cases; the message lists all problems and their fixes:
    ///
    /// - The current types cannot decode a file, or no type matches its event.
    /// - A field of a file is read by no type any more, such as after it was renamed. If that is intended, name the
    ///   field in the list `unread` of the file.
    /// - An event that an aggregate or a projection folds has no sample.
    /// - A file was missing, or lacked a field of a sample. It was written, so the next run succeeds. This run fails
    ///   so that you notice, and so that each run of a fresh checkout fails until the file is committed.
    #[track_caller]
    pub fn check(self) {
        let found = check::check(&self);
        assert!(
            found.is_empty(),
            "the events in {}:\n- {}",
            self.dir.display(),
            found.join("\n- ")
        );
    }

    #[track_caller]
    fn with<F: Format, T: Wire>(mut self, ty: EventType, value: &T) -> Self {
        let payload = match encoded::<F, _>(value) {
            Ok(payload) => payload,
            Err(error) => panic!("`{}` cannot be encoded: {error}", ty.type_name),
        };
        let ty = self.add(ty);
        self.samples.push(Sample { payload, ty });
        self
    }

    fn fold(&mut self, kind: &str, name: &str) -> LastFold<'_> {
        self.folds.push(Fold { name: format!("{kind} `{name}`"), events: Vec::new() });
        LastFold(self)
    }

    fn add(&mut self, ty: EventType) -> EventType {
        if !self.types.iter().any(|known| known.id == ty.id) {
            self.types.push(ty);
        }
        ty
    }
}

/// Collects the types that the last fold needs.
struct LastFold<'a>(&'a mut Golden);

impl LastFold<'_> {
    fn add(&mut self, ty: EventType) {
        self.0.add(ty);
        self.0.folds.last_mut().expect("`fold` has added it").events.push(ty.id);
    }
}

impl EventVisitor for LastFold<'_> {
    fn visit<E: StreamEvent>(&mut self, _place: StreamPlace) {
        self.add(EventType::of::<E>());
    }
}

/// True if this value of the variable `CI` indicates a CI run.
fn is_ci(variable: Option<&str>) -> bool {
    let value = variable.unwrap_or_default().trim();
    !["", "0", "false"].iter().any(|off| value.eq_ignore_ascii_case(off))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ci_is_recognized_by_its_variable() {
        for ci in ["true", "1", "yes"] {
            assert!(is_ci(Some(ci)), "{ci}");
        }
        for other in [None, Some(""), Some(" "), Some("false"), Some("False"), Some("0")] {
            assert!(!is_ci(other), "{other:?}");
        }
    }
}
