//! The references that are found in Dockerfiles, and their replacement.

use super::*;
use crate::build::NamedContext;

fn names(dockerfile: &str, request: &BuildRequest) -> String {
    let inputs = Inputs::of(dockerfile.as_bytes(), request, "arm64");
    let names: Vec<String> = inputs.references.into_iter().map(|it| it.name).collect();
    names.join(" ")
}

#[test]
fn images_are_told_from_stages_comments_and_scripts() {
    for (dockerfile, expected) in [
        ("\u{feff}from docker.io/library/a:latest\r\n", "a"),
        ("FROM --platform=linux/arm64 \\\n# b\n\n  a:1", "a:1"),
        ("# escape=`\nFROM `\n a", "a"),
        ("FROM a AS a\nFROM A", "a"),
        ("FROM a\nFROM unused\nFROM scratch\nCOPY --from=0 / /", "a"),
        ("FROM a\nCOPY --link --from=\"b\" / /", "a b"),
        ("FROM a\nRUN --mount=from=b,target=/b cp --from=c", "a b"),
        ("FROM a\nRUN python <<-'E'\nfrom b import c\n\tE", "a"),
        ("FROM a\nRUN echo $((1 <<2))\nCOPY --from=b / /", "a b"),
        ("FROM\nFROM ${\nCOPY --from= --from=7 --mount=,", ""),
    ] {
        let found = names(dockerfile, &BuildRequest::default());
        assert_eq!(found, expected, "{dockerfile}");
    }
}

#[test]
fn arguments_are_expanded() {
    let args = [("GIVEN", "given"), ("UNDECLARED", "x")];
    let request = BuildRequest {
        args: args.map(|(name, value)| (name.into(), value.into())).into(),
        ..BuildRequest::default()
    };
    let start = "ARG GIVEN=default V=\"1.2.3\" EMPTY=\nARG BOTH=$GIVEN:$V\nFROM z\nARG V=4";
    for (word, expected) in [
        ("$BOTH", "given:1.2.3"),
        ("a$UNDECLARED-${TARGETARCH}", "a-arm64"),
        ("${EMPTY:-${GIVEN}}${EMPTY-x}${V:+s}${NONE+x}", "givens"),
        ("a:${V%.*}-${V%%.*}-${V#*.}-${V##*.}", "a:1.2-1-2.3-3"),
        ("a:${V//./_}", "a:1_2_3"),
    ] {
        assert_eq!(names(&format!("{start}\nFROM {word}"), &request), expected);
    }
    let doubling = format!("ARG A=a\n{}FROM $A", "ARG A=$A$A\n".repeat(99));
    assert_eq!(names(&doubling, &request), "");
}

#[test]
fn only_the_stages_that_run_count() {
    let dockerfile = "FROM a AS one\nFROM b AS two\nCOPY --from=one / /\nFROM c";
    let mut request = BuildRequest {
        target: "two".to_owned(),
        ..BuildRequest::default()
    };
    assert_eq!(names(dockerfile, &request), "a b");
    request.contexts = [("one".to_owned(), NamedContext::Image("d".to_owned()))].into();
    assert_eq!(names(dockerfile, &request), "b");
}

#[test]
fn substitution_changes_only_the_references() {
    let dockerfile = b"# \xff a\nARG A=a\nFROM $A AS b\nRUN \\\n --mount=from=a,dst=/a a";
    let inputs = Inputs::of(dockerfile, &BuildRequest::default(), "amd64");
    assert_eq!(
        inputs.substitute(dockerfile, &[("a".to_owned(), "a:2".to_owned())].into()),
        b"# \xff a\nARG A=a\nFROM a:2 AS b\nRUN \\\n --mount=from=a:2,dst=/a a"
    );
}

#[test]
fn the_source_is_followed_into_the_target() {
    let stages = "FROM a AS app\nWORKDIR /a\nCOPY --chown=1 . .\nFROM b AS web\nCOPY . /b/";
    for (dockerfile, target, expected) in [
        (stages, "app", Some("/a")),
        (stages, "", Some("/b")),
        (
            "FROM a AS a\nWORKDIR /a\nFROM a\nADD ./ b",
            "",
            Some("/a/b"),
        ),
        ("FROM a\nCOPY . .", "", None),
        ("FROM a\nWORKDIR /a\nWORKDIR $B\nCOPY . .", "", None),
        ("FROM a\nCOPY --from=b . /a\nCOPY seed /data", "", None),
    ] {
        let expected = Vec::from_iter(expected.map(PathBuf::from));
        let found = source_directories(dockerfile.as_bytes(), target);
        assert_eq!(found, expected, "{dockerfile}");
    }
}
