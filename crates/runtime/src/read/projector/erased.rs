use std::any::Any;

use catga_core::{
    DecodeError, EncodeError, Offset, Position, Projection, Quarantined, RecordedEvent, ViewCell,
};

use crate::read::panics::caught;

/// An encoded state.
pub(super) struct Saved {
    pub(super) offset: Offset,
    pub(super) state: Vec<u8>,
    /// False if it is known to be restored as another state.
    pub(super) is_faithful: bool,
}

/// A [`ViewCell`] without the type of its projection.
pub(super) trait ErasedProjection: Any + Send + Sync {
    fn fold(&self, events: &[RecordedEvent], upto: Offset) -> Result<(), (Position, String)>;
    fn quarantine(&self, why: Quarantined);
    fn quarantined(&self) -> Option<&Quarantined>;
    fn offset(&self) -> Offset;
    fn save(&self) -> Result<Option<Saved>, EncodeError>;
    fn restore(&self, offset: Offset, bytes: &[u8]) -> Result<bool, DecodeError>;
    fn unsaved_struct(&self, bytes: &[u8]) -> Option<&'static str>;
    fn swap(&self, copy: &mut dyn Any);
    /// A new cell without events.
    fn empty(&self) -> Box<dyn ErasedProjection>;
}

impl<P: Projection> ErasedProjection for ViewCell<P> {
    fn fold(&self, events: &[RecordedEvent], upto: Offset) -> Result<(), (Position, String)> {
        ViewCell::fold(self, events, upto)
            .map_err(|(position, error)| (position, error.to_string()))
    }

    fn quarantine(&self, why: Quarantined) {
        ViewCell::quarantine(self, why);
    }

    fn quarantined(&self) -> Option<&Quarantined> {
        ViewCell::quarantined(self)
    }

    fn offset(&self) -> Offset {
        ViewCell::offset(self)
    }

    fn save(&self) -> Result<Option<Saved>, EncodeError> {
        let saved = self.save_and_compare()?;
        Ok(saved.map(|(offset, state, is_faithful)| Saved { offset, state, is_faithful }))
    }

    fn restore(&self, offset: Offset, bytes: &[u8]) -> Result<bool, DecodeError> {
        ViewCell::restore(self, offset, bytes)
    }

    fn unsaved_struct(&self, bytes: &[u8]) -> Option<&'static str> {
        P::unsaved_struct(bytes)
    }

    fn swap(&self, copy: &mut dyn Any) {
        ViewCell::swap(self, copy.downcast_mut().expect("it is a cell of the same projection"));
    }

    fn empty(&self) -> Box<dyn ErasedProjection> {
        Box::new(Self::new(P::default()))
    }
}

impl dyn ErasedProjection {
    /// A new cell with the state in `bytes`; none if the projection has no checkpoints.
    pub(super) fn restored(&self, at: Offset, bytes: &[u8]) -> Result<Option<Box<Self>>, String> {
        caught("the projection's `restore`", || {
            let copy = self.empty();
            copy.restore(at, bytes).map(|has| has.then_some(copy)).map_err(|it| unreadable(&it))
        })
    }

    /// Folds into a copy, which is not used after an error.
    pub(super) fn fold_copy(&self, events: &[RecordedEvent], upto: Offset) -> Result<(), String> {
        caught("a fold", || self.fold(events, upto).map_err(|(at, error)| format!("{at}: {error}")))
    }
}

pub(super) fn unreadable(error: &dyn std::fmt::Display) -> String {
    format!("cannot read the previous checkpoint: {error}")
}
