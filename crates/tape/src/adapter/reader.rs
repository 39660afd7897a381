use bytes::Bytes;
use futures_util::stream;

use crate::{Records, StoreError};

/// Reads the records of a tape one by one.
pub trait RecordReader: Send + Sized + 'static {
    /// Returns the next record with its place, and waits for it at the end of the tape.
    ///
    /// # Errors
    /// As for [`Tape::read`](crate::Tape::read). It is not called again after an error.
    fn next(&mut self) -> impl Future<Output = Result<(u64, Bytes), StoreError>> + Send;

    /// Returns the stream for [`Tape::read`](crate::Tape::read).
    fn records(self) -> Records {
        Box::pin(stream::unfold(Some(self), |reader| async move {
            let mut reader = reader?;
            let next = reader.next().await;
            let reader = next.is_ok().then_some(reader);
            Some((next, reader))
        }))
    }
}
