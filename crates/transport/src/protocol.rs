use std::fmt;

/// The version of the protocol between two nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Protocol {
    /// Nodes with different major versions cannot communicate.
    pub major: u32,
    /// Two nodes use the lower of their minor versions.
    pub minor: u32,
}

impl Protocol {
    /// The version of this build. Minor version 1 added the local secret, moved the store id of the
    /// acceptor from its hello to its proof, and ignores whitespace and quotes around a secret.
    pub const CURRENT: Self = Self { major: 1, minor: 1 };

    pub(crate) fn has_local_secret(self) -> bool {
        self.minor >= 1
    }

    /// True if the acceptor sends its store id with its proof.
    pub(crate) fn has_store_in_proof(self) -> bool {
        self.minor >= 1
    }

    /// True if whitespace and quotes around a secret are ignored.
    pub(crate) fn trims_secrets(self) -> bool {
        self.minor >= 1
    }

    /// The version negotiated between `self` and `other`; none if the major versions differ.
    pub(crate) fn common(self, other: Self) -> Option<Self> {
        let minor = self.minor.min(other.minor);
        (self.major == other.major).then_some(Self { major: self.major, minor })
    }
}

impl fmt::Display for Protocol {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.major, self.minor)
    }
}
