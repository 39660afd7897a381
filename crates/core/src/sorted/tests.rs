use std::collections::{BTreeMap, BTreeSet};

use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::{VecMap, VecSet, sort_by_key};

/// As many pairs as `seed` says. Their keys repeat, and their values ascend.
fn pairs(seed: u64) -> Vec<(u64, u64)> {
    (0..seed).map(|value| (xxh3_64_with_seed(&value.to_le_bytes(), seed) % 24, value)).collect()
}

#[test]
fn a_sort_keeps_the_order_of_equal_items() {
    for seed in 0..100 {
        let (mut sorted, mut expected) = (pairs(seed), pairs(seed));
        sort_by_key(&mut sorted, |pair| pair.0);
        expected.sort_unstable();
        assert_eq!(sorted, expected, "seed {seed}");
    }
}

#[test]
fn a_map_behaves_like_a_b_tree() {
    for seed in 0..100 {
        let (mut map, mut tree) =
            (VecMap::from_iter(pairs(seed)), BTreeMap::from_iter(pairs(seed)));
        for (key, value) in pairs(seed + 100) {
            assert_eq!(format!("{map:?}"), format!("{tree:?}"), "seed {seed}");
            assert_eq!(map.get(&key), tree.get(&key));
            match value % 4 {
                0 => assert_eq!(map.insert(key, value), tree.insert(key, value)),
                1 => assert_eq!(map.entry(key).or_insert(value), tree.entry(key).or_insert(value)),
                2 => assert_eq!(map.get_mut(&key), tree.get_mut(&key)),
                _ => assert_eq!(map.remove(&key), tree.remove(&key)),
            }
        }
        assert_eq!((map.pop_first(), map.pop_last()), (tree.pop_first(), tree.pop_last()));
    }
}

#[test]
fn a_set_behaves_like_a_b_tree() {
    for seed in 0..100 {
        let keys = || pairs(seed).into_iter().map(|pair| pair.0);
        let (mut set, mut tree) = (VecSet::from_iter(keys()), BTreeSet::from_iter(keys()));
        for (key, value) in pairs(seed + 100) {
            assert_eq!(format!("{set:?}"), format!("{tree:?}"), "seed {seed}");
            assert_eq!(set.contains(&key), tree.contains(&key));
            match value % 2 {
                0 => assert_eq!(set.insert(key), tree.insert(key)),
                _ => assert_eq!(set.remove(&key), tree.remove(&key)),
            }
        }
        assert!(set.difference(&keys().collect()).eq(tree.difference(&keys().collect())));
    }
}
