//! The packages that a run builds. All its steps name the same ones, or cargo would choose other features and build
//! again.

use anyhow::Result;

use crate::workspace::Workspace;

/// The packages that build librdkafka.
const WITH_KAFKA: [&str; 2] = ["catga-kafka", "catga-adapter-tests"];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Scope {
    Workspace,
    /// For a machine without the tools that librdkafka needs.
    WithoutKafka,
}

impl Scope {
    /// Names what `WithoutKafka` leaves out.
    pub(super) fn needs_kafka() -> String {
        format!("all tests of {}, and the examples in the manual", WITH_KAFKA.join(" and "))
    }

    /// The options of cargo.
    pub(super) fn options(self) -> String {
        match self {
            Self::Workspace => "--workspace --locked".to_owned(),
            // The other features stay on, with their tests.
            Self::WithoutKafka => format!(
                "--workspace --locked --features catga/mongodb --exclude {}",
                WITH_KAFKA.join(" --exclude ")
            ),
        }
    }

    pub(super) fn test_programs(self) -> Result<Vec<String>> {
        let mut workspace = Workspace::load()?;
        workspace.members.retain(|it| self == Self::Workspace || !WITH_KAFKA.contains(&&*it.name));
        Ok(workspace.test_programs())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test::arguments;

    #[test]
    fn no_other_package_needs_the_build_tools_of_kafka() -> Result<()> {
        let tree = arguments(&format!("tree {}", Scope::WithoutKafka.options())).output()?;
        assert!(tree.status.success(), "{tree:?}");
        let tree = String::from_utf8(tree.stdout)?;
        assert!(!tree.contains("rdkafka") && !tree.contains("openssl-sys"));
        Ok(())
    }
}
