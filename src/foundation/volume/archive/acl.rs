//! Conversion of an ACL from the text that `tar --acls` stores to the kernel's extended attribute.

const VERSION: u32 = 2;
const NO_ID: u32 = u32::MAX;

/// Converts an ACL's text to the value of its extended attribute. Returns `None` if the text is
/// malformed, or identifies a user or group by name. Names cannot be resolved, because they belong
/// to the host that wrote the archive.
pub(super) fn to_xattr(text: &[u8]) -> Option<Vec<u8>> {
    let lines = str::from_utf8(text).ok()?.split(['\n', ',']);
    let lines = lines.filter_map(|line| line.split('#').next().map(str::trim));
    let entries = lines.filter(|line| !line.is_empty()).map(entry);
    let mut entries: Vec<(u16, u32, u16)> = entries.collect::<Option<_>>()?;
    entries.sort_unstable();
    let mut xattr = VERSION.to_le_bytes().to_vec();
    for (tag, id, permissions) in entries {
        xattr.extend_from_slice(&tag.to_le_bytes());
        xattr.extend_from_slice(&permissions.to_le_bytes());
        xattr.extend_from_slice(&id.to_le_bytes());
    }
    Some(xattr)
}

/// Parses an ACL entry into its tag, ID and permissions. Accepts `user:1000:rw-`, and
/// `user:NAME:rw-:1000` as star and bsdtar write it.
fn entry(line: &str) -> Option<(u16, u32, u16)> {
    let fields: Vec<&str> = line.split(':').collect();
    let ([kind, id, permissions] | [kind, _, permissions, id]) = fields[..] else {
        return None;
    };
    let (tag, id) = match (kind, id) {
        ("user", "") => (0x01, NO_ID),
        ("user", id) => (0x02, id.parse().ok()?),
        ("group", "") => (0x04, NO_ID),
        ("group", id) => (0x08, id.parse().ok()?),
        ("mask", "") => (0x10, NO_ID),
        ("other", "") => (0x20, NO_ID),
        _ => return None,
    };
    let permissions = permissions
        .chars()
        .try_fold(0, |bits, letter| match letter {
            'r' => Some(bits | 4),
            'w' => Some(bits | 2),
            'x' => Some(bits | 1),
            '-' => Some(bits),
            _ => None,
        })?;
    Some((tag, id, permissions))
}
