use catga_vocabulary::Fault;

const WITHHELD: &str =
    "[withheld; RUST_LOG=info,catga_runtime::error_texts=trace shows such texts]";

/// What logs and spans show of the fault of a call. Its text may quote personal data, and no erasure reaches a log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum FaultTexts {
    /// The code and the text.
    #[default]
    Shown,
    /// Only the code, on a node with root keys.
    Withheld,
}

impl FaultTexts {
    /// The text of `fault` for a span.
    pub fn message(self, fault: &Fault) -> &str {
        if self == Self::Shown { fault.message() } else { WITHHELD }
    }

    /// The fault for a log line. A withheld text gets a line of its own at the level `trace`, so call this outside of
    /// the macros of `tracing`.
    #[cold]
    pub fn logged(self, fault: &Fault) -> Fault {
        if self == Self::Shown {
            return fault.clone();
        }
        tracing::trace!(target: "catga_runtime::error_texts", %fault, "withholding an error");
        Fault::new(fault.code(), WITHHELD).with_outcome(fault.outcome())
    }
}
