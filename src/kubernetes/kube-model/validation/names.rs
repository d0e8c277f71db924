//! The syntax of names and other strings. The messages are those that users know from Kubernetes.

use std::net::IpAddr;

/// Returns the problems of a string.
pub(crate) type Rule = fn(&str) -> Vec<String>;

const LABEL: &str = "[a-z0-9]([-a-z0-9]*[a-z0-9])?";
const NAME_PART: &str = "([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9]";

fn explain(rule: &str, examples: &[&str], regex: &str) -> String {
    let examples = Vec::from_iter(examples.iter().map(|it| format!("'{it}', "))).join(" or ");
    format!("{rule} (e.g. {examples}regex used for validation is '{regex}')")
}

fn problems(text: &str, limit: usize, is_valid: bool, why: impl FnOnce() -> String) -> Vec<String> {
    let too_long = (text.len() > limit).then(|| format!("must be no more than {limit} characters"));
    too_long.into_iter().chain((!is_valid).then(why)).collect()
}

fn error_unless(is_valid: bool, why: &str) -> Vec<String> {
    Vec::from_iter((!is_valid).then(|| why.to_owned()))
}

fn is_label(text: &str) -> bool {
    !text.is_empty()
        && !text.starts_with('-')
        && !text.ends_with('-')
        && (text.bytes()).all(|it| matches!(it, b'a'..=b'z' | b'0'..=b'9' | b'-'))
}

fn is_key(text: &str) -> bool {
    !text.is_empty() && (text.bytes()).all(|it| it.is_ascii_alphanumeric() || b"-_.".contains(&it))
}

fn is_name_part(text: &str) -> bool {
    is_key(text) && !text.starts_with(['-', '_', '.']) && !text.ends_with(['-', '_', '.'])
}

pub(crate) fn dns_label(text: &str) -> Vec<String> {
    problems(text, 63, is_label(text), || {
        if text.split('.').all(is_label) {
            return "must not contain dots".to_owned();
        }
        let rule = "a lowercase RFC 1123 label must consist of lower case alphanumeric characters \
                    or '-', and must start and end with an alphanumeric character";
        explain(rule, &["my-name", "123-abc"], LABEL)
    })
}

pub(crate) fn dns_1035_label(text: &str) -> Vec<String> {
    let is_valid = is_label(text) && text.starts_with(|it: char| it.is_ascii_lowercase());
    problems(text, 63, is_valid, || {
        let rule = "a DNS-1035 label must consist of lower case alphanumeric characters or '-', \
                    start with an alphabetic character, and end with an alphanumeric character";
        explain(rule, &["my-name", "abc-123"], "[a-z]([-a-z0-9]*[a-z0-9])?")
    })
}

pub(crate) fn subdomain(text: &str) -> Vec<String> {
    problems(text, 253, text.split('.').all(is_label), || {
        let rule = "a lowercase RFC 1123 subdomain must consist of lower case alphanumeric \
                    characters, '-' or '.', and must start and end with an alphanumeric character";
        explain(rule, &["example.com"], &format!("{LABEL}(\\.{LABEL})*"))
    })
}

/// Accepts a DNS name whose first label may be `*`.
pub(crate) fn host(text: &str) -> Vec<String> {
    if !text.contains('*') {
        return subdomain(text);
    }
    let domain = text.strip_prefix("*.").unwrap_or_default();
    problems(text, 253, domain.split('.').all(is_label), || {
        let rule = "a wildcard DNS-1123 subdomain must start with '*.', followed by a valid DNS \
                    subdomain, which must consist of lower case alphanumeric characters, '-' or \
                    '.' and end with an alphanumeric character";
        explain(
            rule,
            &["*.example.com"],
            &format!("\\*\\.{LABEL}(\\.{LABEL})*"),
        )
    })
}

/// Accepts a DNS search domain, which may have underscores and a final dot.
pub(crate) fn search_domain(text: &str) -> Vec<String> {
    let name = text.strip_suffix('.').unwrap_or(text);
    let is_part = |it: &str| is_label(&it.strip_prefix('_').unwrap_or(it).replace('_', "-"));
    problems(
        name,
        253,
        text == "." || name.split('.').all(is_part),
        || {
            let rule = "a lowercase RFC 1123 subdomain must consist of lower case alphanumeric \
                    characters, '_', '-' or '.', and must start and end with an alphanumeric \
                    character";
            let part = "_?[a-z0-9]([-_a-z0-9]*[a-z0-9])?";
            explain(rule, &["example.com"], &format!("{part}(\\.{part})*"))
        },
    )
}

/// Accepts the key of a label: a name with an optional DNS prefix.
pub(crate) fn qualified_name(text: &str) -> Vec<String> {
    let syntax = || {
        let rule = "must consist of alphanumeric characters, '-', '_' or '.', and must start and \
                    end with an alphanumeric character";
        explain(rule, &["MyName", "my.name", "123-abc"], NAME_PART)
    };
    let (prefix, name) = match text.split_once('/') {
        Some((_, name)) if name.contains('/') => {
            return vec![format!(
                "a qualified name {} with an optional DNS subdomain prefix and '/' (e.g. \
                 'example.com/MyName')",
                syntax()
            )];
        }
        Some(("", name)) => (error_unless(false, "must be non-empty"), name),
        Some((prefix, name)) => (subdomain(prefix), name),
        None => (Vec::new(), text),
    };
    let empty = error_unless(!name.is_empty(), "must be non-empty").into_iter();
    let name = empty.chain(problems(name, 63, is_name_part(name), syntax));
    (prefix.iter().map(|it| format!("prefix part {it}")))
        .chain(name.map(|it| format!("name part {it}")))
        .collect()
}

pub(crate) fn label_value(text: &str) -> Vec<String> {
    problems(text, 63, text.is_empty() || is_name_part(text), || {
        let rule = "a valid label must be an empty string or consist of alphanumeric characters, \
                    '-', '_' or '.', and must start and end with an alphanumeric character";
        let examples = ["MyValue", "my_value", "12345"];
        explain(rule, &examples, &format!("({NAME_PART})?"))
    })
}

/// Accepts the key of a ConfigMap or Secret, which can become a file name.
pub(crate) fn data_key(text: &str) -> Vec<String> {
    let mut found = problems(text, 253, is_key(text), || {
        let rule = "a valid config key must consist of alphanumeric characters, '-', '_' or '.'";
        explain(
            rule,
            &["key.name", "KEY_NAME", "key-name"],
            "[-._a-zA-Z0-9]+",
        )
    });
    match text {
        "." | ".." => found.push(format!("must not be '{text}'")),
        _ => found.extend(error_unless(
            !text.starts_with(".."),
            "must not start with '..'",
        )),
    }
    found
}

pub(crate) fn variable_name(text: &str) -> Vec<String> {
    let is_valid = text
        .bytes()
        .all(|it| matches!(it, b' '..=b'~') && it != b'=');
    let why = "a valid environment variable name must consist only of printable ASCII characters \
               other than '='";
    error_unless(is_valid, why)
}

pub(crate) fn port_name(text: &str) -> Vec<String> {
    let is_allowed = |it| matches!(it, b'a'..=b'z' | b'0'..=b'9' | b'-');
    let rules = [
        (text.len() <= 15, "must be no more than 15 characters"),
        (
            !text.is_empty() && text.bytes().all(is_allowed),
            "must contain only alpha-numeric characters (a-z, 0-9), and hyphens (-)",
        ),
        (
            text.bytes().any(|it| it.is_ascii_lowercase()),
            "must contain at least one letter (a-z)",
        ),
        (!text.contains("--"), "must not contain consecutive hyphens"),
        (
            !text.starts_with('-') && !text.ends_with('-'),
            "must not begin or end with a hyphen",
        ),
    ];
    Vec::from_iter(
        rules
            .into_iter()
            .flat_map(|(holds, why)| error_unless(holds, why)),
    )
}

pub(crate) fn percent(text: &str) -> Vec<String> {
    let digits = text.strip_suffix('%').unwrap_or_default();
    let is_valid = !digits.is_empty() && digits.bytes().all(|it| it.is_ascii_digit());
    problems(text, usize::MAX, is_valid, || {
        let rule = "a valid percent string must be a numeric string followed by an ending '%'";
        explain(rule, &["1%", "93%"], "[0-9]+%")
    })
}

pub(crate) fn header_name(text: &str) -> Vec<String> {
    let is_valid = text
        .bytes()
        .all(|it| it.is_ascii_alphanumeric() || it == b'-');
    problems(text, usize::MAX, is_valid && !text.is_empty(), || {
        let rule = "a valid HTTP header must consist of alphanumeric characters or '-'";
        explain(rule, &["X-Header-Name"], "[-A-Za-z0-9]+")
    })
}

/// Accepts any name that can be a segment of a URL's path.
pub(crate) fn path_segment(text: &str) -> Vec<String> {
    if text == "." || text == ".." {
        return vec![format!("may not be '{text}'")];
    }
    let found = ['/', '%'].into_iter().filter(|it| text.contains(*it));
    found.map(|it| format!("may not contain '{it}'")).collect()
}

pub(crate) fn no_backsteps(text: &str) -> Vec<String> {
    error_unless(
        text.split('/').all(|it| it != ".."),
        "must not contain '..'",
    )
}

/// Accepts a path that stays inside the directory that it is relative to.
pub(crate) fn relative_path(text: &str) -> Vec<String> {
    let absolute = error_unless(!text.starts_with('/'), "must be a relative path");
    [absolute, no_backsteps(text)].concat()
}

/// Accepts the path of a file in a projected volume, where names that start with `..` are reserved.
pub(crate) fn file_path(text: &str) -> Vec<String> {
    let is_reserved = text.starts_with("..") && !text.starts_with("../");
    [
        relative_path(text),
        error_unless(!is_reserved, "must not start with '..'"),
    ]
    .concat()
}

pub(crate) fn ip(text: &str) -> Vec<String> {
    let why = "must be a valid IP address, (e.g. 10.9.8.7 or 2001:db8::ffff)";
    error_unless(text.parse::<IpAddr>().is_ok(), why)
}

pub(crate) fn cidr(text: &str) -> Vec<String> {
    let why = "must be a valid CIDR value, (e.g. 10.9.8.0/24 or 2001:db8::/64)";
    error_unless(text.parse::<ipnet::IpNet>().is_ok(), why)
}

/// Accepts an address that traffic for a Service can be sent to.
pub(crate) fn routable_ip(text: &str) -> Vec<String> {
    let Ok(address) = text.parse::<IpAddr>() else {
        return ip(text);
    };
    let is_link_local = match address.to_canonical() {
        IpAddr::V4(address) => address.is_link_local(),
        IpAddr::V6(address) => address.is_unicast_link_local(),
    };
    let why = match address.to_canonical() {
        it if it.is_unspecified() => format!("may not be unspecified ({text})"),
        it if it.is_loopback() => "may not be in the loopback range (127.0.0.0/8, ::1/128)".into(),
        _ if is_link_local => {
            "may not be in the link-local range (169.254.0.0/16, fe80::/10)".into()
        }
        _ => return Vec::new(),
    };
    vec![why]
}
