//! What a campaign of the workload counts as covered.

use catga_sim::{Case, Feature, Log, WorkloadCoverage};

fn run_with(cases: &[Case]) -> WorkloadCoverage {
    let mut coverage = WorkloadCoverage::default();
    cases.iter().for_each(|case| coverage.add(*case, 1));
    let wanted = [Feature::Sagas, Feature::Erasure].into_iter().collect();
    coverage.end_run(Log::Raft, wanted, &[Log::Raft]);
    coverage
}

#[test]
fn a_pair_is_covered_only_by_one_run_that_uses_both() {
    let mut total = run_with(&[Case::StandingOrder]);
    assert_eq!(total.missing_pairs(), ["sagas with erasure", "erasure with the log `raft`"]);
    total += run_with(&[Case::ErasedValue]);
    assert_eq!(total.missing_pairs(), ["sagas with erasure"]);
    total += run_with(&[Case::StandingOrder, Case::ErasedValue]);
    assert_eq!(total.missing_pairs(), [""; 0]);
}
