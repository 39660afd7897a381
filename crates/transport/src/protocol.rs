/// The version of the protocol between two nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Protocol {
    /// Nodes with different major versions cannot communicate.
    pub major: u32,
    /// Two nodes use the lower of their minor versions.
    pub minor: u32,
}

impl Protocol {
    /// The version of this build. Each change of the messages between nodes raises the minor version, so that a
    /// later build can refuse the peers that lack it.
    pub const CURRENT: Self = Self { major: 1, minor: 6 };

    /// The oldest version that a peer may have.
    pub(crate) const OLDEST: Self = Self { major: 1, minor: 6 };

    /// The version negotiated between `self` and `other`; none if the major versions differ.
    pub(crate) fn common(self, other: Self) -> Option<Self> {
        let minor = self.minor.min(other.minor);
        (self.major == other.major).then_some(Self { major: self.major, minor })
    }
}

catga_host::format_as!(Display for Protocol, |protocol| "{}.{}", protocol.major, protocol.minor);
