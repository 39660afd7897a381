//! What comes out of a call: a reply, a rejection or a fault, and the report on a durable command.

mod encoded_rejection;
mod report;

use std::fmt;

pub use self::encoded_rejection::EncodedRejection;
pub use self::report::Report;
use crate::{Fault, Wire};

/// The result of a handler: a reply, a rejection of the domain or a fault.
///
/// Rejections and faults convert with `?`. Any other error needs [`.map_err(Fault::from_error)`](Fault::from_error) first.
///
/// # Example
/// ```
/// use catga::{Answer, Fault};
///
/// fn port(text: &str) -> Answer<u16> {
///     Ok(text.parse::<u16>().map_err(Fault::from_error)?)
/// }
///
/// assert_eq!(port("5001"), Ok(5001));
/// assert!(port("five").is_err());
/// ```
pub type Answer<R, E = NoError> = Result<R, Failure<E>>;

/// The error of a call: a rejection or a fault.
///
/// # Example
/// ```
/// use catga::{Answer, Failure};
///
/// let answer: Answer<u64, &str> = Err(Failure::Domain("sold out"));
/// let failure = answer.unwrap_err();
/// assert_eq!(failure.rejection(), Some(&"sold out"));
/// assert!(failure.fault().is_none());
/// ```
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Failure<E> {
    /// A rejection: the error of the domain. It is recorded, so that a retry gets it again. Transient rejections
    /// are not recorded, nor are `Forbidden` and `Unauthenticated` to a caller.
    Domain(E),
    /// A fault of the framework or of a dependency of the handler. It is never recorded.
    Fault(Fault),
}

impl<E> Failure<E> {
    /// The rejection, if this is one.
    pub fn rejection(&self) -> Option<&E> {
        match self {
            Self::Domain(error) => Some(error),
            Self::Fault(_) => None,
        }
    }

    /// The fault, if this is one.
    pub fn fault(&self) -> Option<&Fault> {
        match self {
            Self::Domain(_) => None,
            Self::Fault(fault) => Some(fault),
        }
    }

    /// Converts the rejection, such as that of a step into one of its saga.
    ///
    /// ```
    /// # use catga_vocabulary::Failure;
    /// assert_eq!(Failure::Domain("sold out").map_rejection(str::len), Failure::Domain(8));
    /// ```
    pub fn map_rejection<X>(self, convert: impl FnOnce(E) -> X) -> Failure<X> {
        match self {
            Self::Domain(error) => Failure::Domain(convert(error)),
            Self::Fault(fault) => Failure::Fault(fault),
        }
    }
}

impl Failure<NoError> {
    /// Returns the fault, so that `?` works in handlers with any rejection type.
    ///
    /// ```
    /// # use catga_vocabulary::{Answer, Failure, Fault};
    /// let answer: Answer<()> = Err(Fault::internal("no route").into());
    /// assert_eq!(answer.map_err(Failure::into_fault), Err(Fault::internal("no route")));
    /// ```
    pub fn into_fault(self) -> Fault {
        match self {
            Self::Fault(fault) => fault,
        }
    }
}

/// Converts the rejection `E`, which is the only such `X`.
impl<E, X> From<X> for Failure<E>
where
    Self: FromRejection<X>,
{
    fn from(error: X) -> Self {
        Self::from_rejection(error)
    }
}

/// Gives advice for a `?` on another error, which `From` cannot. There the compiler shows only the label.
#[diagnostic::on_unimplemented(
    label = "convert an error of a library with `.map_err(Fault::from_error)`, and a `Failure` with \
             `Failure::map_rejection` or `Failure::into_fault`"
)]
pub trait FromRejection<X> {
    /// Wraps the rejection.
    fn from_rejection(error: X) -> Self;
}

#[diagnostic::do_not_recommend]
impl<E: DomainError> FromRejection<E> for Failure<E> {
    fn from_rejection(error: E) -> Self {
        Self::Domain(error)
    }
}

impl<E> From<Fault> for Failure<E> {
    fn from(fault: Fault) -> Self {
        Self::Fault(fault)
    }
}

impl<E: fmt::Display> fmt::Display for Failure<E> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Domain(error) => error.fmt(f),
            Self::Fault(fault) => fault.fmt(f),
        }
    }
}

impl<E: std::error::Error> std::error::Error for Failure<E> {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        // `Display` shows the error itself, so the source is the next one.
        match self {
            Self::Domain(error) => error.source(),
            Self::Fault(_) => None,
        }
    }
}

/// The error type of a domain: an ordinary error enum that can be serialized.
///
/// `#[derive(DomainError)]` implements it. `#[rejection(code = "order.not-found", kind = NotFound)]` sets the
/// code and kind of a variant.
#[diagnostic::on_unimplemented(
    message = "`{Self}` is not a domain error",
    note = "convert an error of a library with `.map_err(Fault::from_error)`",
    note = "a rejection of your own derives `DomainError`, serde's two traits and `thiserror::Error`"
)]
pub trait DomainError: std::error::Error + Wire {
    /// The code and the kind of each rejection of this type, which OpenAPI lists. `None` if they are not known.
    const REJECTIONS: Option<&'static [(&'static str, RejectionKind)]> = None;

    /// The stable code of this rejection, such as `order.not-found`.
    fn code(&self) -> &'static str;

    /// The kind of this rejection, which sets the HTTP status.
    fn kind(&self) -> RejectionKind {
        RejectionKind::Conflict
    }

    /// True for a temporary error that does not depend on the state of the domain, such as an unreachable dependency.
    /// It is not recorded, so that a retry runs the handler again.
    fn is_transient(&self) -> bool {
        false
    }
}

/// The kind of a [`DomainError`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum RejectionKind {
    /// The state does not allow it (HTTP 409).
    Conflict,
    /// The subject does not exist (HTTP 404).
    NotFound,
    /// The request is invalid (HTTP 400).
    Invalid,
    /// The caller is not allowed to do it (HTTP 403). The rejection of a call is not recorded, so a retry with the
    /// same key can succeed once the caller has the permission.
    Forbidden,
    /// A dependency is unavailable (HTTP 503).
    Unavailable,
    /// The caller has not proved who it is, as with a wrong password (HTTP 401). Like `Forbidden`, the rejection of a
    /// call is not recorded.
    Unauthenticated,
    /// The request is well-formed, but a value in it is not acceptable, such as a name that is taken (HTTP 422).
    Unprocessable,
}

impl RejectionKind {
    /// True if the rejection depends on the caller's credential, which a retry of the same command may change.
    #[doc(hidden)]
    pub fn is_about_caller(self) -> bool {
        matches!(self, Self::Forbidden | Self::Unauthenticated)
    }
}

/// The error of a message whose handler never rejects it. It has no values.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, serde::Serialize, serde::Deserialize)]
pub enum NoError {}

impl fmt::Display for NoError {
    fn fmt(&self, _: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {}
    }
}

impl std::error::Error for NoError {}

impl DomainError for NoError {
    const REJECTIONS: Option<&'static [(&'static str, RejectionKind)]> = Some(&[]);

    fn code(&self) -> &'static str {
        match *self {}
    }
}
