use std::fmt;

use catga_vocabulary::{DomainError, Failure, FaultCode};

use super::Then;

/// Checks of the answer.
impl<R: fmt::Debug, E: DomainError> Then<R, E> {
    /// Checks that the handler replied `expected`.
    ///
    /// # Panics
    /// If it did not.
    #[track_caller]
    pub fn then_reply(self, expected: R) -> Self
    where
        R: PartialEq,
    {
        let holds = self.answer.as_ref().ok() == Some(&expected);
        self.expect_answer("then_reply", holds, format_args!("the reply {expected:?}"));
        self
    }

    /// Checks that the handler returned the rejection `expected`.
    ///
    /// # Panics
    /// If it did not.
    #[track_caller]
    pub fn then_rejected(self, expected: E) -> Self
    where
        E: PartialEq,
    {
        let holds = self.rejection() == Some(&expected);
        self.expect_answer("then_rejected", holds, format_args!("the rejection {expected:?}"));
        self
    }

    /// Checks that the handler returned a rejection with the code `expected`.
    ///
    /// # Panics
    /// If it did not.
    #[track_caller]
    pub fn then_rejected_as(self, expected: &str) -> Self {
        let holds = self.rejection().is_some_and(|error| error.code() == expected);
        self.expect_answer("then_rejected_as", holds, format_args!("a rejection `{expected}`"));
        self
    }

    /// Checks that the answer is a fault with the code `expected`.
    ///
    /// # Panics
    /// If it is not.
    #[track_caller]
    pub fn then_fault(self, expected: FaultCode) -> Self {
        let fault = self.answer.as_ref().err().and_then(Failure::fault);
        let holds = fault.is_some_and(|fault| fault.code() == expected);
        self.expect_answer("then_fault", holds, format_args!("a fault `{}`", expected.as_str()));
        self
    }

    /// The reply, for other checks.
    ///
    /// # Panics
    /// If the answer is a rejection or a fault.
    #[track_caller]
    pub fn into_reply(self) -> R {
        self.expect_answer("into_reply", self.answer.is_ok(), format_args!("a reply"));
        match self.answer {
            Ok(reply) => reply,
            Err(_) => unreachable!("it was checked above"),
        }
    }

    fn rejection(&self) -> Option<&E> {
        self.answer.as_ref().err().and_then(Failure::rejection)
    }

    #[track_caller]
    fn expect_answer(&self, step: &str, holds: bool, expected: fmt::Arguments<'_>) {
        assert!(
            holds,
            "{step}, after {}:\n  expected {expected}\n  but it {}",
            self.name,
            self.answered()
        );
    }
}
