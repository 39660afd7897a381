//! Writes and reads the state of a projection without holding its encoded bytes.

use std::io::{Read, Write};

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::format::skipped_fields::read_with_loss;
use crate::format::value_hash::value_hash;
use crate::{DecodeError, EncodeError, Format, Loss};

/// A format that also works on files.
#[doc(hidden)]
pub trait StreamFormat: Format {
    /// Writes the bytes of [`Format::encode`].
    fn encode_to<T: Serialize>(value: &T, out: &mut dyn Write) -> Result<(), EncodeError>;

    /// Reads one value. It may fail where [`Format::decode`] does not, since it cannot lend its bytes.
    fn decode_from<T: DeserializeOwned>(bytes: &mut dyn Read) -> Result<T, DecodeError>;
}

/// A state, and what it [may have lost](super::Projection::loss_in).
type Decoded<P> = Result<(P, Option<Loss>), DecodeError>;

/// The steps of a checkpoint of `P`. A node drops one copy of the state before it reads the next.
#[doc(hidden)]
#[derive(Debug)]
pub struct Streaming<P> {
    /// Does not read the state back.
    pub write: fn(&P, &mut dyn Write) -> Result<(), EncodeError>,
    pub read: fn(&mut dyn Read) -> Decoded<P>,
    /// Equal for equal states within one process.
    pub hash: fn(&P) -> Option<u64>,
}

impl<P: Serialize + DeserializeOwned> Streaming<P> {
    pub(super) fn of<F: StreamFormat>() -> Self {
        Self { write: F::encode_to::<P>, read: read_with_loss::<F, P>, hash: value_hash::<P> }
    }
}
