use fastrand::Rng;

/// A kind of fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Kill,
    PowerCut,
    PowerCutOfAll,
    Shutdown,
    Pause,
    Isolation,
    OneWayCut,
    Reset,
    ClockStep,
    SlowLinks,
    SlowDisk,
    FullDisk,
    FailedSync,
    Election,
    FlippedBit,
    Replacement,
    Swizzle,
    Flap,
    FailedCall,
    /// A flipped bit in a file that the node needs to start. It is drawn beside the others.
    Corruption,
}

/// How often each kind is drawn, of [`DRAWS`] times.
const WEIGHTS: [(Kind, u8); 20] = [
    (Kind::Kill, 3),
    (Kind::PowerCut, 3),
    (Kind::PowerCutOfAll, 1),
    (Kind::Shutdown, 2),
    (Kind::Pause, 4),
    (Kind::Isolation, 3),
    (Kind::OneWayCut, 3),
    (Kind::Reset, 2),
    (Kind::ClockStep, 2),
    (Kind::SlowLinks, 2),
    (Kind::SlowDisk, 2),
    (Kind::FullDisk, 1),
    (Kind::FailedSync, 1),
    (Kind::Election, 2),
    (Kind::FlippedBit, 1),
    (Kind::Replacement, 1),
    (Kind::Swizzle, 1),
    (Kind::Flap, 1),
    (Kind::FailedCall, 3),
    (Kind::Corruption, 0),
];

const DRAWS: u8 = 40;

/// The kinds of faults that a run injects.
#[derive(Clone, Debug)]
pub(in crate::cluster) struct Kinds(Vec<Kind>);

impl Kinds {
    pub(in crate::cluster) fn all() -> Self {
        Self(WEIGHTS.map(|(kind, _)| kind).to_vec())
    }

    /// Leaves out about a quarter of the kinds, since one fault can hide what another would show.
    pub(in crate::cluster) fn subset(rng: &mut Rng) -> Self {
        Self(Self::all().0.into_iter().filter(|_| rng.u8(0..4) > 0).collect())
    }

    /// Leaves out the losses of data, which only the other members of a Raft cluster make up for.
    pub(in crate::cluster) fn without_data_loss(self) -> Self {
        self.without(&[Kind::FlippedBit, Kind::Replacement, Kind::Corruption])
    }

    /// Leaves out what needs a second node.
    pub(in crate::cluster) fn without_peers(self) -> Self {
        use Kind::{Flap, Isolation, OneWayCut, Reset, Swizzle};
        self.without_data_loss().without(&[Isolation, OneWayCut, Reset, Swizzle, Flap])
    }

    fn without(mut self, kinds: &[Kind]) -> Self {
        self.0.retain(|kind| !kinds.contains(kind));
        self
    }

    pub(super) fn has(&self, kind: Kind) -> bool {
        self.0.contains(&kind)
    }

    /// Draws the next fault, or none.
    pub(super) fn draw(&self, rng: &mut Rng) -> Option<Kind> {
        let each = WEIGHTS.iter().flat_map(|(kind, weight)| (0..*weight).map(move |_| *kind));
        each.into_iter().nth(rng.u8(0..DRAWS).into()).filter(|kind| self.has(*kind))
    }
}
