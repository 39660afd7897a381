//! Encrypts the error texts of background work before they are stored or logged, and decrypts them for operators. Also
//! shortens texts that are too long to store.
//!
//! The program writes these texts, so they may contain the data of any person in any form, and no search could find
//! that data when a person is erased. So if the program has root keys (the master keys that protect personal data), the
//! node encrypts the whole text, together with the journal offset at which the failed attempt began. Once any person is
//! erased after that offset, the node no longer shows the text.
//!
//! The key that encrypts a text is itself encrypted with a root key, and stored beside the text. It is never
//! re-encrypted with a newer root key. So once the old root key is removed, the text is as unreadable as the data of an
//! erased person.
//!
//! The stored form is a text too: `[encrypted KEY.TEXT]`, with both parts in base64. So it can be part of a longer
//! text.
//!
//! The program may also decrypt *unerasable* data: that of an import whose erasures would not hide a text here. An
//! attempt during which that happens keeps only the code of its error.

use std::fmt;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use base64::prelude::{BASE64_STANDARD_NO_PAD as BASE64, Engine};
use bytes::Bytes;
use catga_journal::Journal;
use catga_journal::failpoints::Failpoint;
use catga_telemetry::FaultTexts;
use catga_vocabulary::{Fault, Offset, PersonCipher, person_record};
use futures_util::FutureExt;
use parking_lot::Mutex;

use super::stored_texts;

/// The id of the pseudo-person to whom all error texts belong. Every erasure also rewrites this pseudo-person's record
/// in the journal, so the record's offset tells when the last erasure happened. No real person has this id, since `%`
/// is escaped in the ids that a program supplies.
pub(crate) const ANY_PERSON: &str = "%any";

/// The most characters of an error that a record keeps.
const ERROR_CHARS_MAX: usize = 500;

/// The maximum length of `KEY.TEXT` for an error of [`ERROR_CHARS_MAX`] characters. Anything longer between
/// `[encrypted` and `]` is treated as ordinary text.
const ENCRYPTED_BYTES_MAX: usize = 3900;

/// How long the program's running code is assumed to keep personal data that it has decrypted.
const DECRYPTED_KEPT: Duration = Duration::from_hours(1);

/// Begins an encrypted error.
const MARK: &str = "[encrypted ";

/// What an operator sees in place of an error that a later erasure has hidden.
const ERASED: &str = "[withheld, since a person was erased afterwards]";

/// What stands in place of an error that cannot be encrypted or decrypted.
const UNREADABLE: &str = "[withheld, since its key cannot be used]";

/// What stands in place of an error that may quote unerasable data.
const UNERASABLE: &str = "[withheld, since it may quote imported personal data; to keep it, give this application root \
                          keys, and add `.erase_with_source()` to the import]";

/// The value of [`Decrypted::since`] if the text has no decrypted error. It is later than any real offset.
const NOTHING_DECRYPTED: Offset = Offset(u64::MAX);

/// Encrypts and decrypts the error texts of one node.
#[derive(Debug)]
pub(crate) struct ErrorTexts {
    journal: Arc<dyn Journal>,
    /// `None` if the program has no root keys.
    cipher: Option<Arc<dyn PersonCipher>>,
    /// The key with which this process encrypts, itself encrypted with a root key. It is created for the first error.
    key: OnceLock<Bytes>,
    seen_erasure: Mutex<SeenErasure>,
    /// How many unerasable values this process has decrypted.
    unerasable_values: AtomicU64,
}

/// The last erasure that [`ErrorTexts::watch_ongoing`] has seen.
#[derive(Debug, Default)]
struct SeenErasure {
    /// `None` if the offset is not known, or the node has no cipher.
    offset: Option<Offset>,
    /// Until this time on the host's clock, running code may still hold data of the erased person.
    recent_until: Duration,
}

/// The state of the node when an attempt began.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ErrorWatch {
    /// The applied offset. The attempt could still decrypt the data of every person who is erased after it. Such an
    /// erasure therefore hides the attempt's error text from operators, even if the attempt fails only after the
    /// erasure.
    applied: Offset,
    /// If [`ErrorTexts::unerasable_values`] grows beyond this, the attempt may have decrypted one of them.
    unerasable_values: u64,
}

/// A text in which the encrypted errors are decrypted.
struct Decrypted {
    text: String,
    /// The lowest [`ErrorWatch::applied`] of those errors, or [`NOTHING_DECRYPTED`]. An erasure after this offset hides
    /// the text.
    since: Offset,
}

impl ErrorTexts {
    pub(crate) fn new(journal: Arc<dyn Journal>, cipher: Option<Arc<dyn PersonCipher>>) -> Self {
        let mut texts = Self {
            journal,
            cipher,
            key: OnceLock::new(),
            seen_erasure: Mutex::default(),
            unerasable_values: AtomicU64::new(0),
        };
        // An erasure before the start is not recent, since this process has never had the data of that person.
        texts.seen_erasure.get_mut().offset = texts.last_erasure_if_encrypted();
        texts
    }

    pub(crate) fn are_encrypted(&self) -> bool {
        self.cipher.is_some()
    }

    /// True if an error of the program may quote personal data, so that no other application may store its text.
    pub(crate) fn may_be_personal(&self) -> bool {
        self.are_encrypted() || self.unerasable_values.load(Ordering::Relaxed) > 0
    }

    /// Withholds the error texts of all running attempts. Call this before the program gets an unerasable value.
    pub(crate) fn note_unerasable_value(&self) {
        self.unerasable_values.fetch_add(1, Ordering::Relaxed);
    }

    /// Whether logs and spans show the messages of the faults that calls return.
    pub(crate) fn in_logs(&self) -> FaultTexts {
        if self.cipher.is_some() { FaultTexts::Withheld } else { FaultTexts::Shown }
    }

    /// Notes the offset at which an attempt begins. Call this before the program's code runs, and pass the result to
    /// [`clean`](Self::clean) with the error of the attempt.
    pub(crate) fn watch(&self) -> ErrorWatch {
        let applied =
            if self.are_encrypted() { self.journal.applied().get() } else { Offset::ZERO };
        self.watch_since(applied)
    }

    /// Like [`watch`](Self::watch), for work that began when the node had `applied` this offset.
    pub(crate) fn watch_since(&self, applied: Offset) -> ErrorWatch {
        ErrorWatch { applied, unerasable_values: self.unerasable_values.load(Ordering::Relaxed) }
    }

    /// Like [`watch`](Self::watch), for a call that the program's code makes while it is already running, such as a
    /// call to an external system. That code may still hold data that it decrypted before a recent erasure.
    ///
    /// So once this function notices a new erasure, it returns offset zero for the duration of [`DECRYPTED_KEPT`]. The
    /// errors of that period then count as older than the erasure, and are hidden too.
    pub(crate) fn watch_ongoing(&self, now: Duration) -> ErrorWatch {
        let watch = self.watch();
        let mut seen = self.seen_erasure.lock();
        let last = self.last_erasure_if_encrypted();
        if last != seen.offset {
            *seen = SeenErasure { offset: last, recent_until: now + DECRYPTED_KEPT };
        }
        let applied = if now < seen.recent_until { Offset::ZERO } else { watch.applied };
        // The running code may hold any unerasable value that was decrypted so far.
        ErrorWatch { applied, unerasable_values: 0 }
    }

    /// True if a person may have been erased after `since`.
    pub(crate) fn has_erasure_after(&self, since: ErrorWatch) -> bool {
        self.cipher.is_some() && self.last_erasure().is_none_or(|erased| since.applied < erased)
    }

    /// Returns the text of `error` as it may be stored and logged: withheld if it may quote unerasable data, or else
    /// encrypted if the node has root keys. If the error is a fault, its code and its `(retry after N ms)` stay
    /// readable.
    pub(crate) fn clean(&self, since: ErrorWatch, error: impl fmt::Display) -> String {
        self.clean_text(since, error.to_string())
    }

    /// The non-generic part of [`clean`](Self::clean), which is compiled only once.
    fn clean_text(&self, since: ErrorWatch, error: String) -> String {
        if self.unerasable_values.load(Ordering::Relaxed) > since.unerasable_values {
            tracing::trace!(target: "catga_runtime::error_texts", error, "withholding an error");
            return stored_texts::keeping_code_and_wait(&error, |_| UNERASABLE.to_owned());
        }
        let Some(cipher) = &self.cipher else { return error };
        if Failpoint::ErrorTextInClear.is_active() {
            return error;
        }

        // The error may quote earlier errors, which are encrypted already. Decrypt them, and encrypt the whole text
        // with the lowest of `since` and their offsets. An erasure that hides a quoted error then also hides the new
        // error.
        let Decrypted { text: error, since: quoted_since } = self.decrypt_all(&error);
        tracing::trace!(target: "catga_runtime::error_texts", error, "encrypting an error");
        stored_texts::keeping_code_and_wait(&error, |text| {
            self.encrypt(&**cipher, since.applied.min(quoted_since), text)
                .unwrap_or_else(|| UNREADABLE.to_owned())
        })
    }

    /// Like [`clean`](Self::clean), for the message of a fault. The fault keeps its code, outcome, wait and reason.
    pub(crate) fn clean_fault(&self, since: ErrorWatch, fault: Fault) -> Fault {
        let message = self.clean(since, fault.message());
        if message == fault.message() {
            return fault;
        }

        let mut cleaned = Fault::new(fault.code(), message).with_outcome(fault.outcome());
        if let Some(wait) = fault.retry_after() {
            cleaned = cleaned.with_retry_after(wait);
        }
        if let Some(reason) = fault.reason() {
            cleaned = cleaned.with_reason(reason);
        }
        cleaned
    }

    /// Cuts a stored error down to the first `bytes` of its plain text, and removes its `(retry after N ms)`. If the
    /// error was encrypted, the result is encrypted again with the same offset, so the same erasures hide it.
    pub(crate) fn abridged(&self, text: &str, bytes: usize) -> String {
        let Decrypted { text, since } = self.decrypt_all(&stored_texts::without_wait(text));
        let start = &text[..text.floor_char_boundary(bytes)];
        if since == NOTHING_DECRYPTED {
            start.to_owned()
        } else {
            self.clean(self.watch_since(since), start)
        }
    }

    /// Decrypts the errors in `text` for an operator. The result must not be stored or logged.
    pub(crate) fn show(&self, text: &mut String) {
        *text = self.decrypt_all(text).text;
    }

    /// Shortens `text`, and encrypts it together with `since`. Returns the stored form; `None` if the cipher fails.
    fn encrypt(&self, cipher: &dyn PersonCipher, since: Offset, text: &str) -> Option<String> {
        if self.key.get().is_none() {
            // If another thread sets its key first, that key is used.
            let _ = self.key.set(cipher.create_key(ANY_PERSON).ok()?);
        }
        let key = self.key.get()?;

        let mut plain = since.0.to_be_bytes().to_vec();
        plain.extend_from_slice(without_middle(text, ERROR_CHARS_MAX).as_bytes());
        let encrypted = cipher.encrypt(ANY_PERSON, key, &plain).ok()?;
        if encrypted == plain {
            // Only the test kit's cipher returns its input unchanged. Skip the base64, so that a failing test shows a
            // readable error.
            return Some(text.to_owned());
        }
        Some(format!("{MARK}{}.{}]", BASE64.encode(key), BASE64.encode(encrypted)))
    }

    /// Replaces each encrypted error in `text` by its plain text, or by the reason why it is withheld.
    fn decrypt_all(&self, mut text: &str) -> Decrypted {
        let mut shown = String::new();
        let mut since = NOTHING_DECRYPTED;
        while let Some(found) = find_encrypted(text) {
            shown.push_str(found.before);
            match (self.decrypt(found.encrypted), self.last_erasure()) {
                (Some(error), Some(erased)) if error.since < erased => shown.push_str(ERASED),
                (Some(error), Some(_)) => {
                    since = since.min(error.since);
                    shown.push_str(&error.text);
                }
                // The key is unusable, or it is not known whether a person was erased.
                _ => shown.push_str(UNREADABLE),
            }
            text = found.after;
        }
        Decrypted { text: shown + text, since }
    }

    /// Decrypts one `KEY.TEXT`, regardless of erasures.
    fn decrypt(&self, encrypted: &str) -> Option<Decrypted> {
        let (key, text) = encrypted.split_once('.')?;
        let key = BASE64.decode(key).ok()?;
        let text = BASE64.decode(text).ok()?;
        let plain = self.cipher.as_ref()?.decrypt(ANY_PERSON, &key, &text).ok()?;

        let (since, text) = plain.split_first_chunk()?;
        let since = Offset(u64::from_be_bytes(*since));
        Some(Decrypted { text: String::from_utf8_lossy(text).into_owned(), since })
    }

    /// Like [`last_erasure`](Self::last_erasure), but a node without a cipher reads nothing and returns `None`.
    fn last_erasure_if_encrypted(&self) -> Option<Offset> {
        if self.are_encrypted() { self.last_erasure() } else { None }
    }

    /// The offset of the last erasure of any person, or zero if nobody has been erased. `None` if the journal cannot
    /// answer at once.
    ///
    /// The read is polled only once, since a health check must not wait. One poll is enough if the journal has a local
    /// replica.
    fn last_erasure(&self) -> Option<Offset> {
        let record = self.journal.record(&person_record(ANY_PERSON)).now_or_never()?.ok()?;
        Some(record.map_or(Offset::ZERO, |record| record.offset))
    }
}

/// An encrypted error within a longer text.
struct EncryptedInText<'t> {
    before: &'t str,
    /// `KEY.TEXT`, without the mark and the closing bracket.
    encrypted: &'t str,
    after: &'t str,
}

/// Finds the first encrypted error in `text`. A mark that is not followed by a well-formed `KEY.TEXT]` is skipped.
fn find_encrypted(text: &str) -> Option<EncryptedInText<'_>> {
    text.match_indices(MARK).find_map(|(at, _)| {
        let rest = &text[at + MARK.len()..];
        let end = rest.find(|c: char| !c.is_ascii_alphanumeric() && !"+/.".contains(c))?;
        let encrypted = &rest[..end];
        let after = rest[end..].strip_prefix(']')?;
        let is_encrypted = end <= ENCRYPTED_BYTES_MAX && encrypted.contains('.');
        is_encrypted.then_some(EncryptedInText { before: &text[..at], encrypted, after })
    })
}

/// Shortens an error to what a record keeps: [`ERROR_CHARS_MAX`] characters, plus its `(retry after N ms)`.
///
/// The first encrypted error within `text` does not count towards the limit. A text with an encrypted error is cut at
/// the end instead of in the middle, since a cut through the encrypted error would make it impossible to decrypt.
pub(crate) fn shortened(text: &str) -> String {
    let encrypted_len =
        find_encrypted(text).map(|found| MARK.len() + found.encrypted.len() + "]".len());
    stored_texts::keeping_wait(text, |text| match encrypted_len {
        Some(encrypted_len) => text.chars().take(ERROR_CHARS_MAX + encrypted_len).collect(),
        None => without_middle(text, ERROR_CHARS_MAX),
    })
}

/// Shortens `error` to `chars_max` characters, by replacing its middle with `…`. The end is kept too, since a chain of
/// errors ends with its root cause.
pub(crate) fn without_middle(error: &str, chars_max: usize) -> String {
    let chars = error.chars().count();
    if chars <= chars_max {
        return error.to_owned();
    }

    let tail_chars = chars_max * 2 / 5;
    // The ellipsis takes one character.
    let head_chars = chars_max - tail_chars - 1;
    let byte_of = |index| error.char_indices().nth(index).map_or(error.len(), |(at, _)| at);
    format!("{}…{}", &error[..byte_of(head_chars)], &error[byte_of(chars - tail_chars)..])
}
