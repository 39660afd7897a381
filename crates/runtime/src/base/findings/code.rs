//! What the table declares about each finding.

use std::collections::BTreeMap;
use std::fmt::Display;

use catga_core::Timestamp;

use super::table::DECLARATIONS;
use crate::{Finding, FindingClass, FindingCode};

/// One row of the table. Only the generators read its texts, so programs do not contain them.
pub(super) struct Declaration {
    pub(super) code: &'static str,
    pub(super) class: FindingClass,
    pub(super) lifetime: Lifetime,
    pub(super) is_notice: bool,
    /// The visibility and the name of each.
    pub(super) parameters: &'static [(&'static str, &'static str)],
    #[cfg(test)]
    pub(super) texts: super::generated::Texts,
}

/// How long a finding lasts.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Lifetime {
    /// As long as its cause: a check reports it, or the code that has raised it clears it.
    Cause,
    /// For a day after it was last raised.
    Day,
    /// Until the node restarts.
    Process,
}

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

        /// In the order of the variants.
        pub(super) static DECLARATIONS: &[Declaration] = &[$($(Declaration {
            code: $code,
            class: FindingClass::$class,
            lifetime: Lifetime::$lifetime,
            is_notice: matches!($severity.as_bytes(), b"info"),
            parameters: &[$((stringify!($visibility), stringify!($parameter))),*],
            #[cfg(test)]
            texts: ($severity, $title, concat!($($meaning),+)),
        },)+)+];
    };
}
pub(super) use findings;

impl Declaration {
    /// None for a code of the program, or of a newer build.
    pub(super) fn of(code: &str) -> Option<&'static Self> {
        DECLARATIONS.iter().find(|it| it.code == code)
    }
}

impl FindingCode {
    /// The code as a [`Finding`] has it.
    pub fn as_str(self) -> &'static str {
        DECLARATIONS[self as usize].code
    }

    /// A finding with this code and its class.
    #[inline(never)]
    pub fn finding(self, message: impl Into<String>) -> Finding {
        let Declaration { code, class, .. } = DECLARATIONS[self as usize];
        let parameters = BTreeMap::new();
        let since = Timestamp::from_millis(0);
        let is_blocking = class == FindingClass::NotReady;
        Finding { code, class, parameters, message: message.into(), since, is_blocking }
    }

    /// A finding about `count` items. The dashboard takes the `example` from its message.
    pub(crate) fn counted(self, items: &str, count: impl Display, example: &str) -> Finding {
        self.finding(format!("{items}: {count}, such as {example}"))
    }

    /// True if a finding with `code` has the severity `info`, so that no operator must act.
    pub fn is_notice(code: &str) -> bool {
        Declaration::of(code).is_some_and(|it| it.is_notice)
    }

    /// True if a viewer may see this `parameter` of a finding with `code`.
    pub fn is_public(code: &str, parameter: &str) -> bool {
        let mut declared = Declaration::of(code).into_iter().flat_map(|it| it.parameters);
        declared.any(|(visibility, name)| *name == parameter && visibility.trim() == "pub")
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
