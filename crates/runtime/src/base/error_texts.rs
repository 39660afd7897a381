//! Encrypts the error texts of background work before they are stored or logged, and decrypts them for operators.
//!
//! The text of an error is the program's own. It may have the data of any person in any form, so no search finds it.
//! A node with root keys therefore encrypts the whole text, and shows it only until the next erasure of any person.
//! The key is stored beside the text and is never rotated: like the key of an erased person, it ends with its root key.
//!
//! The stored form is a text too, `[encrypted KEY.TEXT]` in base64. So it may be part of a longer one, and a node of an
//! earlier build passes it on.

use std::fmt;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use base64::prelude::{BASE64_STANDARD_NO_PAD as BASE64, Engine};
use bytes::Bytes;
use catga_core::{Fault, Offset, PersonCipher, person_record};
use catga_journal::Journal;
use catga_journal::failpoints::Failpoint;
use catga_telemetry::FaultTexts;
use futures_util::FutureExt;
use parking_lot::Mutex;

use super::stored_texts;

/// The person to whom all error texts belong. Each erasure writes its record. No program has this id, since its `%`
/// would be escaped.
pub(crate) const ANY_PERSON: &str = "%any";

/// The most characters of an error that a record keeps.
const ERROR_CHARS_MAX: usize = 500;

/// The most bytes of those characters once they are encrypted, with their key.
const ENCRYPTED_BYTES_MAX: usize = 3900;

/// How long running code is assumed to keep what it has decrypted.
const DECRYPTED_KEPT: Duration = Duration::from_hours(1);

const MARK: &str = "[encrypted ";
const ERASED: &str = "[withheld, since a person was erased afterwards]";
const UNREADABLE: &str = "[withheld, since its key cannot be used]";

/// The error texts of one node.
#[derive(Debug)]
pub(crate) struct ErrorTexts {
    journal: Arc<dyn Journal>,
    /// Without a cipher, all texts stay as they are.
    cipher: Option<Arc<dyn PersonCipher>>,
    /// The key of this process, encrypted with a root key.
    key: OnceLock<Bytes>,
    /// The last erasure that [`watch_ongoing`](Self::watch_ongoing) has seen, and until when it counts as recent.
    erasure: Mutex<(Option<Offset>, Duration)>,
}

/// The offset that was applied when an attempt began. It could decrypt the data of people who are erased later.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ErrorWatch(pub(crate) Offset);

impl ErrorTexts {
    pub(crate) fn new(journal: Arc<dyn Journal>, cipher: Option<Arc<dyn PersonCipher>>) -> Self {
        let mut this = Self { journal, cipher, key: OnceLock::new(), erasure: Mutex::default() };
        let before_start = this.cipher.as_ref().and_then(|_| this.last_erasure());
        this.erasure.get_mut().0 = before_start;
        this
    }

    pub(crate) fn are_encrypted(&self) -> bool {
        self.cipher.is_some()
    }

    /// What logs and spans show of the faults of calls.
    pub(crate) fn in_logs(&self) -> FaultTexts {
        if self.cipher.is_some() { FaultTexts::Withheld } else { FaultTexts::Shown }
    }

    /// Call this before the program's code runs.
    pub(crate) fn watch(&self) -> ErrorWatch {
        ErrorWatch(self.cipher.as_ref().map_or(Offset::ZERO, |_| self.journal.applied().get()))
    }

    /// As [`watch`](Self::watch), within code that may have decrypted data some time before `now`.
    pub(crate) fn watch_ongoing(&self, now: Duration) -> ErrorWatch {
        let (watch, mut erasure) = (self.watch(), self.erasure.lock());
        let last = self.cipher.as_ref().and_then(|_| self.last_erasure());
        if last != erasure.0 {
            *erasure = (last, now + DECRYPTED_KEPT);
        }
        if now < erasure.1 { ErrorWatch(Offset::ZERO) } else { watch }
    }

    /// True if a person may have been erased after `since`.
    pub(crate) fn has_erasure_after(&self, since: ErrorWatch) -> bool {
        self.cipher.is_some() && self.last_erasure().is_none_or(|erased| since.0 < erased)
    }

    /// Returns `error` as it may be stored and logged. The code of a fault and its wait stay readable.
    pub(crate) fn clean(&self, since: ErrorWatch, error: impl fmt::Display) -> String {
        self.clean_text(since, error.to_string())
    }

    fn clean_text(&self, since: ErrorWatch, error: String) -> String {
        let cipher = self.cipher.as_ref().filter(|_| !Failpoint::ErrorTextInClear.is_active());
        let Some(cipher) = cipher else { return error };
        // An error may quote earlier ones, and must not outlive them.
        let (error, oldest) = self.decrypt_all(&error);
        tracing::trace!(target: "catga_runtime::error_texts", error, "encrypting an error");
        stored_texts::keeping_code_and_wait(&error, |text| {
            self.encrypt(&**cipher, since.0.min(oldest), text)
                .unwrap_or_else(|| UNREADABLE.to_owned())
        })
    }

    /// As [`clean`](Self::clean), for the message of a fault.
    pub(crate) fn clean_fault(&self, since: ErrorWatch, fault: Fault) -> Fault {
        match self.clean(since, fault.message()) {
            message if message == fault.message() => fault,
            message => {
                let mut cleaned = Fault::new(fault.code(), message).with_outcome(fault.outcome());
                if let Some(wait) = fault.retry_after() {
                    cleaned = cleaned.with_retry_after(wait);
                }
                if let Some(reason) = fault.reason() {
                    cleaned = cleaned.with_reason(reason);
                }
                cleaned
            }
        }
    }

    /// The first `bytes` of a stored error. They are encrypted if it was, and the same erasures withhold them.
    pub(crate) fn abridged(&self, text: &str, bytes: usize) -> String {
        let (text, oldest) = self.decrypt_all(&stored_texts::without_wait(text));
        let start = &text[..text.floor_char_boundary(bytes)];
        match oldest {
            Offset(u64::MAX) => start.to_owned(),
            oldest => self.clean(ErrorWatch(oldest), start),
        }
    }

    /// Decrypts the errors in `text` for an operator. The result must not be stored or logged.
    pub(crate) fn show(&self, text: &mut String) {
        *text = self.decrypt_all(text).0;
    }

    fn encrypt(&self, cipher: &dyn PersonCipher, since: Offset, text: &str) -> Option<String> {
        if self.key.get().is_none() {
            let _ = self.key.set(cipher.create_key(ANY_PERSON).ok()?);
        }
        let key = self.key.get()?;
        let mut plain = since.0.to_be_bytes().to_vec();
        plain.extend_from_slice(without_middle(text, ERROR_CHARS_MAX).as_bytes());
        let encrypted = cipher.encrypt(ANY_PERSON, key, &plain).ok()?;
        // The cipher of the test kit hides nothing, so that a failed test shows the text.
        Some(match encrypted == plain {
            true => text.to_owned(),
            false => format!("{MARK}{}.{}]", BASE64.encode(key), BASE64.encode(encrypted)),
        })
    }

    /// Also returns the offset at which the oldest of the decrypted errors began.
    fn decrypt_all(&self, mut text: &str) -> (String, Offset) {
        let mut shown = String::new();
        let mut oldest = Offset(u64::MAX);
        while let Some((before, encrypted, after)) = split_at_encrypted(text) {
            shown.push_str(before);
            match self.decrypt(encrypted).zip(self.last_erasure()) {
                Some(((since, _), erased)) if since < erased => shown.push_str(ERASED),
                Some(((since, error), _)) => {
                    oldest = oldest.min(since);
                    shown.push_str(&error);
                }
                None => shown.push_str(UNREADABLE),
            }
            text = after;
        }
        (shown + text, oldest)
    }

    fn decrypt(&self, encrypted: &str) -> Option<(Offset, String)> {
        let (key, text) = encrypted.split_once('.')?;
        let key = BASE64.decode(key).ok()?;
        let text = BASE64.decode(text).ok()?;
        let plain = self.cipher.as_ref()?.decrypt(ANY_PERSON, &key, &text).ok()?;
        let (since, text) = plain.split_first_chunk()?;
        Some((Offset(u64::from_be_bytes(*since)), String::from_utf8_lossy(text).into_owned()))
    }

    /// None if it is not known. A check of the health cannot wait, and a replica reads a record at once.
    fn last_erasure(&self) -> Option<Offset> {
        let record = self.journal.record(&person_record(ANY_PERSON)).now_or_never()?.ok()?;
        Some(record.map_or(Offset::ZERO, |record| record.offset))
    }
}

/// The first encrypted error in `text`, without its brackets, and what is before and after it.
fn split_at_encrypted(text: &str) -> Option<(&str, &str, &str)> {
    text.match_indices(MARK).find_map(|(at, _)| {
        let rest = &text[at + MARK.len()..];
        let end = rest.find(|it: char| !it.is_ascii_alphanumeric() && !"+/.".contains(it))?;
        let encrypted = &rest[..end];
        let after = rest[end..].strip_prefix(']')?;
        let is_encrypted = end <= ENCRYPTED_BYTES_MAX && encrypted.contains('.');
        is_encrypted.then_some((&text[..at], encrypted, after))
    })
}

/// An error as a record keeps it. An encrypted error within it does not count.
pub(crate) fn shortened(text: &str) -> String {
    let encrypted = split_at_encrypted(text).map(|(_, it, _)| MARK.len() + it.len() + 1);
    stored_texts::keeping_wait(text, |text| match encrypted {
        Some(encrypted) => text.chars().take(ERROR_CHARS_MAX + encrypted).collect(),
        None => without_middle(text, ERROR_CHARS_MAX),
    })
}

/// At most `chars_max` characters of `error`. A chain of errors ends with its root cause, so the end is kept too.
pub(crate) fn without_middle(error: &str, chars_max: usize) -> String {
    let chars = error.chars().count();
    let end = chars_max * 2 / 5;
    if chars <= chars_max {
        return error.to_owned();
    }
    let byte_of = |index| error.char_indices().nth(index).map_or(error.len(), |(at, _)| at);
    format!("{}…{}", &error[..byte_of(chars_max - end - 1)], &error[byte_of(chars - end)..])
}
