//! Removal of many keys at once.

use super::*;
use crate::KeyValue;

fn name(number: usize) -> Bytes {
    format!("{number:05}").into()
}

fn keys(count: usize) -> KeyIndex {
    let mut keys = KeyIndex::default();
    for number in 0..count {
        let make = |key, _: Option<&KeyVersion>| {
            let (value, lease) = Default::default();
            let [create_revision, mod_revision] = [Revision(2); 2];
            KeyVersion::new(KeyValue {
                key,
                value,
                create_revision,
                mod_revision,
                version: 1,
                lease,
            })
        };
        keys.set(name(number), true, make);
    }
    keys
}

fn these(numbers: impl Iterator<Item = usize>) -> Tree<InlineKey> {
    numbers.map(|number| InlineKey::from(&name(number)[..])).collect()
}

#[test]
fn adjacent_keys_are_removed_in_runs() {
    let mut all = keys(10_000);
    let some = these((100..9_000).filter(|number| *number != 5_000));
    let runs = all.runs(&some);
    assert!(runs.len() < 20, "{runs:?}");
    assert_eq!(all.take_all(&some).len(), some.len());
    assert_eq!((all.count(), all.get(b"05000").is_some()), (1_101, true));
}

#[test]
fn scattered_keys_are_removed() {
    let mut all = keys(1_000);
    let odd = these((0..1_000).filter(|number| number % 2 == 1));
    let taken = all.take_all(&odd);
    assert!(taken.iter().map(LiveKey::key).eq(odd.iter().map(InlineKey::key)));
    assert!(all.live.iter().all(|live| !odd.contains(live.key())));
    assert_eq!(all.count(), 500);
}
