//! Hides the type of a projection behind the trait [`ErasedProjection`], so that the projector and its checkpoints need
//! no type parameter.
//!
//! A *cell* is a state together with the offset up to which it is folded. The program reads only the *live* cell. A
//! projection may have further cells, called *copies*, which are used to write checkpoints and to fold all events again
//! in the background.
//!
//! To *stream* a state is to encode or decode it piece by piece, without holding all of its bytes in memory.

use std::any::Any;
use std::io::{self, Read, Write};

use catga_vocabulary::{
    DecodeError, EncodeError, Loss, Offset, Position, Projection, Quarantined, RecordedEvent,
    Streaming, ViewCell,
};

use crate::read_models::panics::caught;

/// A [`ViewCell`] without the type of its projection. The methods run code of the program, and catch no panics.
pub(super) trait ErasedProjection: Any + Send + Sync {
    /// Folds `events`, and advances the offset of the cell to `upto`.
    fn fold(&self, events: &[RecordedEvent], upto: Offset) -> Result<(), FailedFold>;

    /// Makes all later reads of the view fail.
    fn quarantine(&self, why: Quarantined);

    /// Why reads of the view fail, if they do.
    fn quarantined(&self) -> Option<&Quarantined>;

    /// The offset up to which events are folded.
    fn offset(&self) -> Offset;

    /// Encodes the state in memory. Returns `None` if the projection does not support checkpoints or is quarantined.
    fn save(&self) -> Result<Option<EncodedState>, EncodeError>;

    /// Replaces the state by the one in `bytes`, which is folded up to `offset`. Returns false if the projection does
    /// not support checkpoints.
    fn restore(&self, offset: Offset, bytes: &[u8]) -> Result<bool, DecodeError>;

    /// What the state in the encoded `bytes` may have lost, such as a field with `#[serde(skip)]`.
    fn loss_in(&self, bytes: &[u8]) -> Option<Loss>;

    /// Exchanges the states of this cell and of `copy`, which must be a cell of the same projection. The offsets are
    /// not exchanged.
    fn swap(&self, copy: &mut dyn Any);

    /// Returns a new cell of the same projection, which has folded no events.
    fn empty(&self) -> Box<dyn ErasedProjection>;

    /// Counts the bytes that [`stream_to`](Self::stream_to) would write. The count stops once it exceeds `max`, or when
    /// the encoding fails. Returns zero if the state cannot be streamed.
    fn streamed_len(&self, max: u64) -> u64;

    /// Encodes the state into `out` piece by piece, and returns its offset and its hashes.
    ///
    /// Returns `None` after any failure. To learn the cause, call [`save`](Self::save).
    fn stream_to(&self, out: &mut dyn Write) -> Option<(Offset, Hashes)>;

    /// Decodes a state from `bytes` piece by piece, into a new cell at `offset`.
    ///
    /// Returns `None` after any failure. To learn the cause, call [`restore`](Self::restore).
    fn stream_from(&self, offset: Offset, bytes: &mut dyn Read) -> Option<DecodedState>;

    /// Hashes the state. Returns `None` if the state cannot be streamed, or the projection is quarantined.
    fn hashes(&self) -> Option<Hashes>;
}

/// An event that a projection could not fold.
pub(super) struct FailedFold {
    pub(super) position: Position,
    pub(super) reason: String,
}

/// A state that is encoded in memory.
pub(super) struct EncodedState {
    /// The offset up to which the state is folded.
    pub(super) offset: Offset,
    pub(super) bytes: Vec<u8>,
    /// Whether `bytes` decode to a state with the same `Debug` output. `None` if the state does not implement `Debug`.
    pub(super) has_same_debug: Option<bool>,
}

/// A state that was decoded from a stream of bytes.
pub(super) struct DecodedState {
    /// A new cell with the state.
    pub(super) copy: Box<dyn ErasedProjection>,
    /// What the state may have lost, as far as its layout shows.
    pub(super) loss: Option<Loss>,
}

/// The hashes of a state. Two states are compared by their hashes, so that only one of them must be in memory.
#[derive(Clone, Copy)]
pub(super) struct Hashes {
    /// The hash of the values that the state passes to serde.
    pub(super) value: Option<u64>,
    /// The hash of the `Debug` output, which also shows the fields that serde skips. `None` if the state does not
    /// implement `Debug`.
    pub(super) debug: Option<u64>,
}

impl Hashes {
    fn of<P: Projection>(state: &P, steps: &Streaming<P>) -> Self {
        Self { value: (steps.hash)(state), debug: P::DEBUG_DIGEST.map(|digest| digest.of(state)) }
    }
}

impl<P: Projection> ErasedProjection for ViewCell<P> {
    fn fold(&self, events: &[RecordedEvent], upto: Offset) -> Result<(), FailedFold> {
        ViewCell::fold(self, events, upto)
            .map_err(|(position, error)| FailedFold { position, reason: error.to_string() })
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

    fn save(&self) -> Result<Option<EncodedState>, EncodeError> {
        let saved = self.save_and_compare()?;
        Ok(saved.map(|(offset, bytes, has_same_debug)| EncodedState {
            offset,
            bytes,
            has_same_debug,
        }))
    }

    fn restore(&self, offset: Offset, bytes: &[u8]) -> Result<bool, DecodeError> {
        ViewCell::restore(self, offset, bytes)
    }

    fn loss_in(&self, bytes: &[u8]) -> Option<Loss> {
        P::loss_in(bytes)
    }

    fn swap(&self, copy: &mut dyn Any) {
        ViewCell::swap(self, copy.downcast_mut().expect("it is a cell of the same projection"));
    }

    fn empty(&self) -> Box<dyn ErasedProjection> {
        Box::new(Self::new(P::default()))
    }

    fn streamed_len(&self, max: u64) -> u64 {
        let mut counter = ByteCounter { bytes: 0, max };
        if let Some(steps) = P::streaming_steps() {
            self.inspect(|state| drop((steps.write)(state, &mut counter)));
        }
        counter.bytes
    }

    fn stream_to(&self, out: &mut dyn Write) -> Option<(Offset, Hashes)> {
        let steps = P::streaming_steps()?;
        // The offset and the hashes are taken under the same lock as the bytes, so that all describe the same state.
        self.inspect(|state| {
            (steps.write)(state, out).ok()?;
            Some((ViewCell::offset(self), Hashes::of(state, &steps)))
        })?
    }

    fn stream_from(&self, offset: Offset, bytes: &mut dyn Read) -> Option<DecodedState> {
        let steps = P::streaming_steps()?;
        let (state, loss) = (steps.read)(bytes).ok()?;
        let copy: Box<dyn ErasedProjection> = Box::new(Self::new(state));
        // Folding no events only sets the offset.
        copy.fold(&[], offset).ok()?;
        Some(DecodedState { copy, loss })
    }

    fn hashes(&self) -> Option<Hashes> {
        let steps = P::streaming_steps()?;
        self.inspect(|state| Hashes::of(state, &steps))
    }
}

impl dyn ErasedProjection {
    /// As [`fold`](ErasedProjection::fold), but returns an error or a panic as a text. The cell may then be half
    /// folded, so call this only on a copy, and discard the copy after a failure.
    pub(super) fn fold_copy(&self, events: &[RecordedEvent], upto: Offset) -> Result<(), String> {
        caught("a fold", || {
            self.fold(events, upto)
                .map_err(|FailedFold { position, reason }| format!("{position}: {reason}"))
        })
    }
}

/// A writer that only counts bytes. It fails beyond `max`, which stops the encoder early.
struct ByteCounter {
    bytes: u64,
    max: u64,
}

impl Write for ByteCounter {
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
