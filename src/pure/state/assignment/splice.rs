//! The difference between two lists, as a sequence of splices.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

/// A list that the assignments of many nodes share. Comparing it with itself takes constant time.
pub(super) type SharedList<T> = Arc<Vec<T>>;

/// Keeps the next `keep` entries of the old list, drops the following `remove`, and adds `insert`.
/// The entries after the last splice are kept.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct Splice<T> {
    keep: usize,
    remove: usize,
    insert: Vec<T>,
}

impl<T> Splice<T> {
    const NONE: Self = Self {
        keep: 0,
        remove: 0,
        insert: Vec::new(),
    };

    pub(super) const fn removes(&self) -> bool {
        self.remove > 0
    }

    const fn is_edit(&self) -> bool {
        self.removes() || !self.insert.is_empty()
    }
}

/// Returns the splices that turn `old` into `new`, in linear time. `encode` converts an entry that
/// is new or has changed. The result is always correct, and is minimal if both lists are sorted by
/// `key`.
pub(super) fn diff<'a, E: PartialEq, K: Ord, T>(
    old: &'a [E],
    new: &'a [E],
    key: impl Fn(&'a E) -> K,
    encode: impl Fn(&E) -> T,
) -> Vec<Splice<T>> {
    let mut splices = Vec::new();
    let mut splice = Splice::NONE;
    let mut old = old.iter().peekable();
    for entry in new {
        while old.next_if(|it| key(it) < key(entry)).is_some() {
            splice.remove += 1;
        }
        let previous = old.next_if(|it| key(it) == key(entry));
        if previous == Some(entry) {
            if splice.is_edit() {
                splices.push(std::mem::replace(&mut splice, Splice::NONE));
            }
            splice.keep += 1;
        } else {
            splice.remove += usize::from(previous.is_some());
            splice.insert.push(encode(entry));
        }
    }
    splice.remove += old.count();
    if splice.is_edit() {
        splices.push(splice);
    }
    splices
}

/// Applies splices to `old`. `decode` reverses the `encode` of [`diff`]. Returns `None` if the
/// splices do not fit `old`, or if `decode` fails.
pub(super) fn patch<E: Clone, T>(
    mut old: &[E],
    splices: Vec<Splice<T>>,
    decode: impl Fn(T) -> Option<E>,
) -> Option<Vec<E>> {
    let mut new = Vec::with_capacity(old.len());
    for splice in splices {
        let (kept, rest) = old.split_at_checked(splice.keep)?;
        new.extend_from_slice(kept);
        old = rest.get(splice.remove..)?;
        for entry in splice.insert {
            new.push(decode(entry)?);
        }
    }
    new.extend_from_slice(old);
    Some(new)
}

/// Replaces a list, unless the new one is equal, so that an unchanged list stays shared.
pub(super) fn replace_shared<T: PartialEq>(list: &mut SharedList<T>, new: Vec<T>) {
    if **list != new {
        *list = Arc::new(new);
    }
}

/// Like [`diff`], in constant time for a list that was not replaced.
pub(super) fn diff_shared<E: PartialEq, K: Ord, T>(
    old: &SharedList<E>,
    new: &SharedList<E>,
    key: impl Fn(&E) -> K,
    encode: impl Fn(&E) -> T,
) -> Vec<Splice<T>> {
    if Arc::ptr_eq(old, new) {
        Vec::new()
    } else {
        diff(old, new, key, encode)
    }
}

/// Like [`patch`], without copying a list that has not changed.
pub(super) fn patch_shared<E: Clone, T>(
    old: &SharedList<E>,
    splices: Vec<Splice<T>>,
    decode: impl Fn(T) -> Option<E>,
) -> Option<SharedList<E>> {
    if splices.is_empty() {
        Some(old.clone())
    } else {
        patch(old, splices, decode).map(Arc::new)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn patch_reverses_diff_in_any_order(
            old in prop::collection::vec((0..8u8, 0..2u8), 0..12),
            new in prop::collection::vec((0..8u8, 0..2u8), 0..12),
        ) {
            let splices = diff(&old, &new, |it| it.0, Clone::clone);
            prop_assert_eq!(patch(&old, splices, Some), Some(new));
        }
    }

    #[test]
    fn splices_beyond_the_old_list_are_refused() {
        let splices = diff(&[1, 2, 3], &[1, 2], |it| *it, Clone::clone);
        assert_eq!(patch(&[1, 2], splices.clone(), Some), None);
        assert_eq!(patch(&[1], splices, Some), None);
    }
}
