//! Fuzzes the assessment with two arbitrary releases, which must never each yield the leadership to the other.

use catga_vocabulary::NodeName;
use prost::Message;

use super::assessment::{Assessment, SurveyedPeer};
use super::schema::Release;

#[test]
fn two_releases_never_pass_the_leadership_back_and_forth() {
    catga_fuzz::target!(5_000, 256, |input: &[u8]| {
        let (first_half, second_half) = input.split_at(input.len() / 2);
        let one = Release::decode(first_half).unwrap_or_default();
        let other = Release::decode(second_half).unwrap_or_default();
        assert_eq!(Release::decode(&*one.encode_to_vec()).as_ref(), Ok(&one));

        let yields = |own: &Release, to: &Release| {
            let name = NodeName::new("peer");
            let peer = SurveyedPeer { name, can_lead: true, release: to.clone() };
            !Assessment::of(own, &[], vec![peer]).stand_ins.is_empty()
        };
        assert!(!(yields(&one, &other) && yields(&other, &one)));
        assert!(!yields(&one, &one));
    });
}
