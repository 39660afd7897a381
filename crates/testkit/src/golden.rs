//! Files with the events of former releases, which the program must still read.

mod check;
mod event_type;
mod fields;
mod files;
mod forms;

use std::any::TypeId;
use std::env;
use std::path::PathBuf;

use catga_core::{Aggregate, EventVisitor, Projection, StreamEvent, StreamPlace, TableProjection};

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

/// An event in its current schema.
#[derive(Debug)]
struct Sample {
    event: EncodedEvent,
    ty: EventType,
}

/// An aggregate or a projection, and the types of events that it folds.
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
        let ty = self.add::<E>();
        self.samples.push(Sample { event: EncodedEvent::of(event), ty });
        self
    }

    /// Adds an aggregate. Each event that it folds needs a sample.
    #[must_use]
    pub fn aggregate<A: Aggregate>(mut self) -> Self {
        let mut events = Events { golden: &mut self, found: Vec::new() };
        A::visit_events(&mut events);
        let events = events.found;
        self.folds.push(Fold { name: format!("aggregate `{}`", A::CATEGORY), events });
        self
    }

    /// Adds a projection. Each event that it folds needs a sample.
    #[must_use]
    pub fn projection<P: Projection>(mut self) -> Self {
        let mut events = Events { golden: &mut self, found: Vec::new() };
        P::visit_events(&mut events);
        let events = events.found;
        self.folds.push(Fold { name: format!("projection `{}`", P::NAME), events });
        self
    }

    /// Adds a table. Each event that it folds needs a sample.
    #[must_use]
    pub fn table<T: TableProjection>(mut self) -> Self {
        let mut events = Events { golden: &mut self, found: Vec::new() };
        T::visit_events(&mut events);
        let events = events.found;
        self.folds.push(Fold { name: format!("table `{}`", T::NAME), events });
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

    fn add<E: StreamEvent>(&mut self) -> EventType {
        let ty = EventType::of::<E>();
        if !self.types.iter().any(|known| known.id == ty.id) {
            self.types.push(ty);
        }
        ty
    }
}

/// Collects the events of one aggregate or projection.
struct Events<'a> {
    golden: &'a mut Golden,
    found: Vec<TypeId>,
}

impl EventVisitor for Events<'_> {
    fn visit<E: StreamEvent>(&mut self, _place: StreamPlace) {
        self.found.push(self.golden.add::<E>().id);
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
