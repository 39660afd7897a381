//! The macro that turns the [table of findings](super::table) into Rust items, and the methods of [`FindingCode`].
//!
//! For each row of the table, `findings!` generates a variant of `FindingCode` and a [`Declaration`]. The methods look
//! up the declaration, for example to create a finding of the right class.

use std::collections::BTreeMap;
use std::fmt::Display;

use catga_vocabulary::Timestamp;

use super::table::DECLARATIONS;
use crate::{Finding, FindingClass, FindingCode};

/// One row of the table.
pub(super) struct Declaration {
    pub(super) code: &'static str,
    pub(super) class: FindingClass,
    pub(super) lifetime: Lifetime,
    /// True if the severity is `info`.
    pub(super) is_notice: bool,
    pub(super) parameters: &'static [Parameter],
    /// Only the tests that generate files read the texts, so they are not compiled into programs.
    #[cfg(test)]
    pub(super) texts: super::generated::Texts,
}

/// A parameter of a finding, as the table declares it.
pub(super) struct Parameter {
    /// The text `pub` if a user with the `viewer` role may see the parameter, and otherwise empty.
    pub(super) visibility: &'static str,
    pub(super) name: &'static str,
}

/// How long a finding lasts.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Lifetime {
    /// As long as the problem exists. Either a check stops reporting the finding, or the code that raised it clears it.
    Problem,
    /// For a day after it was last raised.
    Day,
    /// Until the node restarts.
    Process,
}

/// Generates the enum `FindingCode` and the list `DECLARATIONS`. The header of `table.rs` explains the syntax.
macro_rules! findings {
    ($($class:ident, $severity:literal {$(
        $(#[doc = $meaning:literal])+
        $name:ident = $code:literal ($($visibility:vis $parameter:ident),*), $lifetime:ident, $title:literal;
    )+})+) => {
        /// The findings that Catga itself reports.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        #[non_exhaustive]
        pub enum FindingCode {
            $($(#[doc = $title] $name,)+)+
        }

        /// The rows, in the order of the variants, so that a `FindingCode` is the index of its row.
        pub(super) static DECLARATIONS: &[Declaration] = &[$($(Declaration {
            code: $code,
            class: FindingClass::$class,
            lifetime: Lifetime::$lifetime,
            is_notice: matches!($severity.as_bytes(), b"info"),
            parameters: &[$($crate::base::findings::code::Parameter {
                visibility: stringify!($visibility),
                name: stringify!($parameter),
            }),*],
            #[cfg(test)]
            texts: $crate::base::findings::generated::Texts {
                severity: $severity,
                title: $title,
                meaning: concat!($($meaning),+),
            },
        },)+)+];
    };
}
pub(super) use findings;

impl Declaration {
    /// The row for `code`. `None` if the program has defined the code, or only a newer build of Catga knows it.
    pub(super) fn of(code: &str) -> Option<&'static Self> {
        DECLARATIONS.iter().find(|row| row.code == code)
    }
}

impl FindingCode {
    /// The text of this code, as in [`Finding::code`], such as `work-stalled`.
    pub fn as_str(self) -> &'static str {
        DECLARATIONS[self as usize].code
    }

    /// Creates a finding with this code, and with the [`FindingClass`] that Catga declares for the code.
    #[inline(never)]
    pub fn finding(self, message: impl Into<String>) -> Finding {
        let Declaration { code, class, .. } = DECLARATIONS[self as usize];
        Finding {
            code,
            class,
            parameters: BTreeMap::new(),
            message: message.into(),
            // Zero means that the time is not set yet. The health report fills it in.
            since: Timestamp::from_millis(0),
            is_blocking: class == FindingClass::NotReady,
        }
    }

    /// Creates a finding about several items, with a message like "stuck sagas: 2, such as …".
    ///
    /// The dashboard parses this message to extract the `example`, so the form of the message must not change.
    pub(crate) fn counted(self, items: &str, count: impl Display, example: &str) -> Finding {
        self.finding(format!("{items}: {count}, such as {example}"))
    }

    /// True if a finding with `code` has the severity `info`, which means that no operator needs to act.
    pub fn is_notice(code: &str) -> bool {
        Declaration::of(code).is_some_and(|row| row.is_notice)
    }

    /// True if a user with the `viewer` role may see this `parameter` of a finding with `code`.
    pub fn is_public(code: &str, parameter: &str) -> bool {
        let Some(row) = Declaration::of(code) else { return false };
        row.parameters
            .iter()
            .any(|declared| declared.name == parameter && declared.visibility.trim() == "pub")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_dashboard_finds_the_example_of_a_count() {
        let finding = FindingCode::SagasStuck.counted("stuck sagas", 2, "`a`: why");
        assert_eq!(finding.message, "stuck sagas: 2, such as `a`: why");
        let page = include_str!("../../../../../dashboard/src/views/overview/problems.ts");
        assert!(page.contains(r"/^[^:]+: \d+, such as .+?: (.+)/s"));
    }
}
