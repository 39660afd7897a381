//! Removes personal data from the error texts of background work, before they are stored, logged or shown.
//!
//! The text of an error is the program's own, and often quotes what the program has just decrypted. It is recorded in
//! the clear, where no erasure reaches it. So the node remembers the last values that have passed its cipher, in memory
//! only, and removes their words from the text. It watches the cipher and not the attempt, since the attempt may
//! decrypt in another task.

mod words;

use std::collections::VecDeque;
use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use catga_core::saga::AttemptError;
use catga_core::{CipherError, Fault, PersonCipher};
use parking_lot::Mutex;

use self::words::PersonalWords;

/// The most characters of an error that a record keeps.
const ERROR_CHARS_MAX: usize = 500;

/// The most bytes of remembered values.
const BYTES_MAX: usize = 1 << 20;

/// How many values from before an attempt count too. The program or a connection may have kept one of them.
const EARLIER_VALUES: u64 = 64;

/// Replaces a text that cannot be checked.
const WITHHELD: &str = "the text of the error is withheld: the node has used too much personal data \
                        during the attempt to check it";

/// The error texts of one node.
#[derive(Debug)]
pub(crate) struct ErrorTexts(Option<Arc<WatchedCipher>>);

/// The number of values that had passed the cipher when an attempt began.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ErrorWatch(u64);

struct WatchedCipher {
    inner: Arc<dyn PersonCipher>,
    recent: Mutex<RecentValues>,
}

#[derive(Default)]
struct RecentValues {
    /// The encoded values, oldest first.
    bytes: VecDeque<u8>,
    lengths: VecDeque<usize>,
    /// Also counts the values that are forgotten.
    count: u64,
}

impl ErrorTexts {
    /// Replaces `cipher` by one that is watched. Without a cipher, all texts stay as they are.
    pub(crate) fn watching(cipher: &mut Option<Arc<dyn PersonCipher>>) -> Self {
        let watched = |inner| Arc::new(WatchedCipher { inner, recent: Mutex::default() });
        let watched = cipher.take().map(watched);
        *cipher = watched.clone().map(|watched| watched as Arc<dyn PersonCipher>);
        Self(watched)
    }

    /// Call this before the program's code runs.
    pub(crate) fn watch(&self) -> ErrorWatch {
        ErrorWatch(self.0.as_ref().map_or(0, |cipher| cipher.recent.lock().count))
    }

    /// Returns `error` without the personal data that the node has used `since` the watch began.
    pub(crate) fn clean(&self, since: ErrorWatch, error: impl fmt::Display) -> String {
        let error = error.to_string();
        let Some(cipher) = &self.0 else { return error };
        let recent = cipher.recent.lock();
        let used = recent.count - since.0;
        if used > recent.lengths.len() as u64 {
            return WITHHELD.to_owned();
        }
        let values = recent.last((used + EARLIER_VALUES) as usize);
        drop(recent);
        PersonalWords::of(&values, used > 0).remove_from(&error)
    }

    /// As [`clean`](Self::clean), for the message of a fault.
    pub(crate) fn clean_fault(&self, since: ErrorWatch, fault: Fault) -> Fault {
        match self.clean(since, fault.message()) {
            message if message == fault.message() => fault,
            message => Fault::new(fault.code(), message).with_outcome(fault.outcome()),
        }
    }

    /// As [`clean`](Self::clean), for the error of a send or a step.
    pub(crate) fn clean_attempt(&self, since: ErrorWatch, mut error: AttemptError) -> AttemptError {
        let (AttemptError::Transient(text)
        | AttemptError::Permanent(text)
        | AttemptError::Postponed { error: text, .. }) = &mut error;
        *text = self.clean(since, &*text);
        error
    }
}

impl RecentValues {
    fn push(&mut self, value: &[u8]) {
        self.count += 1;
        self.bytes.extend(value);
        self.lengths.push_back(value.len());
        // Each length takes room too, so that empty values are bounded.
        while self.bytes.len() + self.lengths.len() * size_of::<usize>() > BYTES_MAX
            && let Some(length) = self.lengths.pop_front()
        {
            self.bytes.drain(..length);
        }
    }

    fn last(&self, count: usize) -> Vec<Vec<u8>> {
        let mut end = self.bytes.len();
        let value = |length: &usize| {
            end -= length;
            self.bytes.range(end..end + length).copied().collect()
        };
        self.lengths.iter().rev().take(count).map(value).collect()
    }
}

impl PersonCipher for WatchedCipher {
    fn create_key(&self, person: &str) -> Result<Bytes, CipherError> {
        self.inner.create_key(person)
    }

    fn rotate_key(&self, person: &str, key: &[u8]) -> Result<Option<Bytes>, CipherError> {
        self.inner.rotate_key(person, key)
    }

    fn encrypt(&self, person: &str, key: &[u8], text: &[u8]) -> Result<Bytes, CipherError> {
        self.recent.lock().push(text);
        self.inner.encrypt(person, key, text)
    }

    fn decrypt(&self, person: &str, key: &[u8], encrypted: &[u8]) -> Result<Vec<u8>, CipherError> {
        self.inner.decrypt(person, key, encrypted).inspect(|text| self.recent.lock().push(text))
    }
}

impl fmt::Debug for WatchedCipher {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.inner.fmt(f)
    }
}

/// The beginning of an error, as a record keeps it.
pub(crate) fn shortened(text: &str) -> String {
    text.chars().take(ERROR_CHARS_MAX).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Debug)]
    struct Clear;

    impl PersonCipher for Clear {
        fn create_key(&self, _: &str) -> Result<Bytes, CipherError> {
            Ok(Bytes::new())
        }

        fn rotate_key(&self, _: &str, _: &[u8]) -> Result<Option<Bytes>, CipherError> {
            Ok(None)
        }

        fn encrypt(&self, _: &str, _: &[u8], text: &[u8]) -> Result<Bytes, CipherError> {
            Ok(Bytes::copy_from_slice(text))
        }

        fn decrypt(&self, _: &str, _: &[u8], encrypted: &[u8]) -> Result<Vec<u8>, CipherError> {
            Ok(encrypted.to_vec())
        }
    }

    #[test]
    fn text_is_withheld_once_a_value_of_the_attempt_is_forgotten() {
        let mut cipher: Option<Arc<dyn PersonCipher>> = Some(Arc::new(Clear));
        let (texts, cipher) = (ErrorTexts::watching(&mut cipher), cipher.expect("it is replaced"));
        let long = texts.watch();
        cipher.decrypt("1", &[], b"\"Ann\"").expect("decrypted");
        assert_eq!(texts.clean(long, "no Ann here"), "no [personal] here");
        assert_eq!(texts.clean(texts.watch(), "no Ann here"), "no [personal] here");
        for _ in 0..2 {
            cipher.encrypt("2", &[], &vec![b' '; BYTES_MAX / 2]).expect("encrypted");
        }
        assert_eq!(texts.clean(long, "no Ann here"), WITHHELD);
    }
}
