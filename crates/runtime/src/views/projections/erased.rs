use std::any::Any;
use std::io::{self, Read, Write};

use catga_core::{
    DecodeError, EncodeError, Offset, Position, Projection, Quarantined, RecordedEvent, Streaming,
    ViewCell,
};

use crate::views::panics::caught;

/// An encoded state.
pub(super) struct Saved {
    pub(super) offset: Offset,
    pub(super) state: Vec<u8>,
    /// False if it is known to be restored as another state.
    pub(super) is_faithful: bool,
}

/// Stands for a state in a comparison, so that only one of the two is in memory.
#[derive(Clone, Copy)]
pub(super) struct Hashes {
    /// Of what it passes to serde.
    pub(super) value: Option<u64>,
    /// Of its `Debug` output.
    pub(super) debug: Option<u64>,
}

/// A new cell, and the struct of its state that has a field which the bytes lack.
pub(super) type Decoded = (Box<dyn ErasedProjection>, Option<&'static str>);

/// Counts bytes, and fails beyond `max`.
struct Length {
    bytes: u64,
    max: u64,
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
    /// The length of the streamed state, counted until it exceeds `max` or fails. Zero if it cannot be streamed.
    fn streamed_len(&self, max: u64) -> u64;
    /// None on any failure, whose cause `save` can name.
    fn stream_to(&self, out: &mut dyn Write) -> Option<(Offset, Hashes)>;
    /// None on any failure, whose cause `restore` can name.
    fn stream_from(&self, offset: Offset, bytes: &mut dyn Read) -> Option<Decoded>;
    fn hashes(&self) -> Option<Hashes>;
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

    fn streamed_len(&self, max: u64) -> u64 {
        let mut length = Length { bytes: 0, max };
        if let Some(steps) = P::streaming_steps() {
            self.inspect(|state| drop((steps.write)(state, &mut length)));
        }
        length.bytes
    }

    fn stream_to(&self, out: &mut dyn Write) -> Option<(Offset, Hashes)> {
        let steps = P::streaming_steps()?;
        self.inspect(|state| {
            (steps.write)(state, out).ok()?;
            Some((ViewCell::offset(self), Hashes::of(state, &steps)))
        })?
    }

    fn stream_from(&self, offset: Offset, bytes: &mut dyn Read) -> Option<Decoded> {
        let (state, unsaved) = (P::streaming_steps()?.read)(bytes).ok()?;
        let copy: Box<dyn ErasedProjection> = Box::new(Self::new(state));
        copy.fold(&[], offset).ok()?;
        Some((copy, unsaved))
    }

    fn hashes(&self) -> Option<Hashes> {
        let steps = P::streaming_steps()?;
        self.inspect(|state| Hashes::of(state, &steps))
    }
}

impl Hashes {
    fn of<P: Projection>(state: &P, steps: &Streaming<P>) -> Self {
        Self { value: (steps.hash)(state), debug: P::DEBUG_DIGEST.map(|digest| digest(state)) }
    }
}

impl Write for Length {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.bytes += bytes.len() as u64;
        if self.bytes > self.max {
            Err(io::ErrorKind::FileTooLarge.into())
        } else {
            Ok(bytes.len())
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl dyn ErasedProjection {
    /// Folds into a copy, which is not used after an error.
    pub(super) fn fold_copy(&self, events: &[RecordedEvent], upto: Offset) -> Result<(), String> {
        caught("a fold", || self.fold(events, upto).map_err(|(at, error)| format!("{at}: {error}")))
    }
}

pub(super) fn unreadable(error: &dyn std::fmt::Display) -> String {
    format!("cannot read the previous checkpoint: {error}")
}
