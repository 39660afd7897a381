//! The error of a subscriber, and how `#[subscriber]` makes one from the error type of a method.
//!
//! A method may return any error that has `Display`. The macro cannot see which other traits that type has, so it
//! generates `ReturnedError::of(&error).to_subscriber_error()`. Three types have a method of that name, and each
//! dereferences to the next. The compiler takes the first method whose bounds hold:
//!
//! | type | bound | for example |
//! |---|---|---|
//! | [`ReturnedError`] | `Error` | `Fault`, an enum of thiserror |
//! | [`ReturnedPointer`] | dereferences to an `Error` | `anyhow::Error`, `Box<dyn Error>` |
//! | [`ReturnedText`] | `Display` | `String` |

use std::error::Error;
use std::fmt;
use std::ops::Deref;

use crate::ErrorChain;

/// The error of a subscriber.
///
/// If it wraps a [`Fault`](crate::Fault), that fault decides whether and when the event is delivered again. Two errors
/// are equal if their messages are.
#[derive(Clone)]
pub struct SubscriberError(Box<ErrorChain>);

impl SubscriberError {
    /// An error with this message. For an error with a `source()`, use [`from_error`](Self::from_error).
    #[cold]
    pub fn new(reason: impl fmt::Display) -> Self {
        Self(Box::new(ErrorChain::of_display(&reason)))
    }

    /// An error with the text of `error` and of its causes: `.map_err(SubscriberError::from_error)`.
    #[cold]
    pub fn from_error<'e>(error: impl Into<Box<dyn Error + 'e>>) -> Self {
        Self(Box::new(ErrorChain::of_error(&*error.into())))
    }

    /// The message.
    pub fn reason(&self) -> &str {
        &self.0.text
    }

    /// The message and the wrapped fault; called by the runtime.
    #[doc(hidden)]
    pub fn into_chain(self) -> ErrorChain {
        *self.0
    }
}

impl PartialEq for SubscriberError {
    fn eq(&self, other: &Self) -> bool {
        self.reason() == other.reason()
    }
}

impl Eq for SubscriberError {}

impl fmt::Debug for SubscriberError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("SubscriberError").field(&self.reason()).finish()
    }
}

impl fmt::Display for SubscriberError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // A subscriber may wrap the error of another subscriber.
        if let Some(fault) = &self.0.fault {
            fault.report_to_chain();
        }
        f.write_str(self.reason())
    }
}

impl Error for SubscriberError {}

/// The error that the method of a subscriber has returned.
#[derive(Debug)]
pub struct ReturnedError<'e, E>(ReturnedPointer<'e, E>);

/// A returned error that does not implement `Error`.
#[derive(Debug)]
pub struct ReturnedPointer<'e, E>(ReturnedText<'e, E>);

/// A returned error that neither implements `Error` nor dereferences to one.
#[derive(Debug)]
pub struct ReturnedText<'e, E> {
    error: &'e E,
}

impl<'e, E> ReturnedError<'e, E> {
    /// Wraps an error of any type.
    pub fn of(error: &'e E) -> Self {
        Self(ReturnedPointer(ReturnedText { error }))
    }
}

impl<E: Error> ReturnedError<'_, E> {
    /// Reads the error and its sources.
    #[cold]
    pub fn to_subscriber_error(&self) -> SubscriberError {
        SubscriberError(Box::new(ErrorChain::of_error(self.error)))
    }
}

impl<E: fmt::Display + Deref<Target: Error>> ReturnedPointer<'_, E> {
    /// Reads the pointer, its target and the sources of the target.
    #[cold]
    pub fn to_subscriber_error(&self) -> SubscriberError {
        let target: &E::Target = self.error;
        SubscriberError(Box::new(ErrorChain::with_causes(self.error, Some(&target))))
    }
}

impl<E> ReturnedText<'_, E> {
    /// Prints the error. The bound is on the method, so that the compiler names `Display` if a type lacks it.
    #[cold]
    pub fn to_subscriber_error(&self) -> SubscriberError
    where
        E: fmt::Display,
    {
        SubscriberError::new(self.error)
    }
}

impl<'e, E> Deref for ReturnedError<'e, E> {
    type Target = ReturnedPointer<'e, E>;

    fn deref(&self) -> &Self::Target {
        &self.0
    }
}

impl<'e, E> Deref for ReturnedPointer<'e, E> {
    type Target = ReturnedText<'e, E>;

    fn deref(&self) -> &Self::Target {
        &self.0
    }
}
