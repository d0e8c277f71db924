//! The expected results are those of Go 1.26 for the same templates and data.

use super::*;

fn data() -> Value {
    let labels = [("b".to_owned(), "2".into()), ("a".to_owned(), "1".into())];
    let port = |number| Value::from([Field::new("P", Value::Int(number))]);
    Value::from([
        Field::new("ID", "abc"),
        Field::new("N", Value::Int(3)),
        Field::new("None", Value::Nil),
        Field::new("Empty", Value::from([])),
        Field::new(
            "Labels",
            Value::map(labels.into(), "".into(), MissingKey::NoValue),
        ),
        Field::new("Tags", Value::List(["x", "y", "z"].map(Value::from).into())),
        Field::new(
            "Spec",
            [
                Field::new("Name", "web"),
                Field::new("Replicas", Value::Int(6)),
            ],
        ),
        Field::new("Ports", Value::List([port(80), port(443)].into())),
    ])
}

fn render(text: &str) -> Result<String, Error> {
    let limits = Limits {
        steps: 100_000,
        output_bytes: 1 << 20,
        work_bytes: 1 << 22,
    };
    Template::parse(text, Syntax::default())?.render(
        &data(),
        Environment {
            limits,
            call: &|_, _| None,
        },
    )
}

#[test]
fn templates_render_as_in_go() {
    for (text, expected) in [
        ("{{ .ID }}: {{.Spec.Replicas}}", "abc: 6"),
        (
            r#"{{.Labels}} {{.Tags}} {{.Spec}} {{.Ports}} {{printf "%+v" .Spec}}"#,
            "map[a:1 b:2] [x y z] {web 6} [{80} {443}] {Name:web Replicas:6}",
        ),
        (
            r#"{{.Labels.none}}|{{index .Labels "none"}}|{{.None}}|{{.Empty}}"#,
            "<no value>||<nil>|{}",
        ),
        (
            "{{if .Empty}}struct{{end}} {{if .None}}x{{else}}nil{{end}} {{if .Labels.none}}x{{else}}missing{{end}}",
            "struct nil missing",
        ),
        (
            r#"{{index .Tags 1}}{{index .Labels "a"}}{{(index .Ports 0).P}}{{index .ID 0}}"#,
            "y18097",
        ),
        (
            "{{range $i, $p := .Ports}}{{$i}}={{$p.P}};{{end}}{{range $k, $v := .Labels}}{{$k}}{{$v}}{{end}}",
            "0=80;1=443;a1b2",
        ),
        (
            "{{range .Ports}}{{$.ID}}{{end}}{{range slice .Tags 3}}x{{else}}nothing{{end}}",
            "abcabcnothing",
        ),
        (
            r#"{{range .Tags}}{{if eq . "y"}}{{break}}{{end}}{{.}}{{end}}"#,
            "x",
        ),
        (
            r#"{{range .Tags}}{{with $x := eq . "y"}}{{continue}}{{end}}{{.}}{{end}}"#,
            "xz",
        ),
        (
            r#"{{range 3}}{{.}}{{end}}{{$last := ""}}{{range $last = .Tags}}{{end}}{{$last}}"#,
            "012z",
        ),
        (
            "{{if .None}}a{{else if eq .N 3}}three{{else}}b{{end}}{{with .None}}a{{else with .ID}}{{.}}{{end}}",
            "threeabc",
        ),
        (
            r#"{{$x := .ID}}{{if true}}{{$x := 1}}{{end}}{{$x}}{{if true}}{{$x = "y"}}{{end}}{{$x}}"#,
            "abcy",
        ),
        (
            r#"{{and .None .None.P}} {{or .ID .None.P}} {{or 0 ""}}|{{and 1 2}} {{0 | or 0}} {{not .N}}"#,
            "<nil> abc |2 0 false",
        ),
        (
            r#"{{eq .ID "a" "abc"}} {{ne .N 3}} {{lt "a" "b"}} {{ge 1.5 2.5}} {{eq .None nil}} {{eq .Labels.none "x"}}"#,
            "true false true false true false",
        ),
        (
            r#"{{slice .ID 1}} {{slice .ID 0 2}} {{slice .Tags 1 2}} {{slice .Tags}} {{len .Tags}} {{len "é"}}"#,
            "bc ab [y] [x y z] 3 2",
        ),
        (
            r#"{{define "t"}}<{{.}}{{$}}>{{end}}{{template "t" .N}}{{block "u" .ID}}{{upper .}}{{end}}"#,
            "<33>ABC",
        ),
        (
            "a {{- .ID -}} b {{/* comment */}}c {{- /* comment */ -}} d {{-3}}",
            "aabcb cd -3",
        ),
        (
            "{{0x1F}} {{0o17}} {{017}} {{0b11}} {{1_000}} {{'a'}} {{1.5}} {{1e3}} {{1e6}} {{1e21}} {{.5}} {{0.00001}} {{+2}}",
            "31 15 15 3 1000 97 1.5 1000 1e+06 1e+21 0.5 1e-05 2",
        ),
        (r#"{{"\x41\101\u00e9\t\"}}"}}{{`\n`}}"#, "AAé\t\"}}\\n"),
        (
            r#"{{print 1 2 "a" 3 "b" "c" true .N}}|{{println .ID 1}}{{.ID | printf "%s-%s" "x"}}"#,
            "1 2a3bctrue 3|abc 1\nx-abc",
        ),
        (
            r#"{{printf "%5s|%-5s|%.2s|%05s|%q|%x|%X|%5.1s" "r" "l" .ID "z" "q\n" "az" "az" .ID}}"#,
            r#"    r|l    |ab|0000z|"q\n"|617a|617A|    a"#,
        ),
        (
            r#"{{printf "%05d|%+d|%-4d|%x|%#x|%o|%b|%c|%q|%U|%.3d|% d|%05d" 42 1 2 255 255 8 5 65 65 233 7 7 -42}}"#,
            "00042|+1|2   |ff|0xff|10|101|A|'A'|U+00E9|007| 7|-0042",
        ),
        (
            r#"{{printf "%f|%.2f|%8.3f|%-8.1f|%08.2f|%.0f|%e|%.1E|%g|%.3g|%.2g|%v" 1.5 2.675 3.14159 2.0 -1.5 2.5 1234.5 0.00012 1e7 1234.5 0.5 0.1}}"#,
            "1.500000|2.67|   3.142|2.0     |-0001.50|2|1.234500e+03|1.2E-04|1e+07|1.23e+03|0.5|0.1",
        ),
        (
            r#"{{printf "%t|%v|%%|%T|%*d|%.*f|%s|%q|%d" true .Tags .ID 4 1 1 2.25 .Tags .Labels .Ports}}"#,
            r#"true|[x y z]|%|string|   1|2.2|[x y z]|map["a":"1" "b":"2"]|[{80} {443}]"#,
        ),
        (
            r#"{{printf "%[2]s %[1]s %s" "a" "b"}}|{{printf "%d %s %z" "a" 1 true}}|{{printf "%s %s" "a"}}|{{printf "%s" "a" 1}}|{{printf "a%"}}|{{printf "%s" .Labels.none}}"#,
            "b a b|%!d(string=a) %!s(int=1) %!z(bool=true)|a %!s(MISSING)|a%!(EXTRA int=1)|a%!(NOVERB)|%!s(<nil>)",
        ),
        (
            r#"{{html "<a href='x'>&\""}} {{js "a'b\"<c>=\\\n"}} {{urlquery "a b/é&~"}}"#,
            r#"&lt;a href=&#39;x&#39;&gt;&amp;&#34; a\'b\"\u003Cc\u003E\u003D\\\u000A a+b%2F%C3%A9%26~"#,
        ),
        (
            r#"{{json .Labels}} {{json .Spec}} {{json .None}} {{json "<é>"}} {{json .Tags}} {{json 1.5}}"#,
            r#"{"a":"1","b":"2"} {"Name":"web","Replicas":6} null "<é>" ["x","y","z"] 1.5"#,
        ),
        (
            r#"{{join .Tags ", "}} {{split "a,b" ","}} {{split "ab" ""}} {{upper .ID | lower | title}} {{title "a_b c-d"}}"#,
            "x, y, z [a b] [a b] Abc A_b C-D",
        ),
        (
            r#"{{truncate .ID 2}}|{{truncate .ID 9}}|{{pad "x" 1 2}}|{{pad "" 1 2}}|"#,
            "ab|abc| x  ||",
        ),
    ] {
        assert_eq!(render(text).as_deref(), Ok(expected), "{text}");
    }
}

#[test]
fn templates_that_go_rejects_are_rejected() {
    for (text, reason) in [
        ("{{.ID", "an action is not closed"),
        ("{{}}", "a value is missing"),
        ("{{if .ID}}x", "{{if}} without an {{end}}"),
        ("{{end}}", "{{end}} without"),
        ("{{else}}", "{{else}} without"),
        ("{{range}}{{end}}", "a value is missing"),
        ("{{nosuch .ID}}", "function \"nosuch\" is not defined"),
        (r#"{{"open}}"#, "a string is not closed"),
        ("{{$undeclared}}", "undefined variable $undeclared"),
        ("{{(.ID}}", "a parenthesis is not closed"),
        ("{{break}}", "break outside a range"),
        ("{{.Nope}}", "Nope"),
        ("{{.None.P}}", "nil pointer evaluating .P"),
        ("{{.ID.P}}", "unknown field .P"),
        ("{{.ID 1}}", "only a function can take arguments"),
        ("{{1 | .ID}}", "only a function can take arguments"),
        ("{{index .Tags 3}}", "index out of range: 3"),
        ("{{slice .ID 2 1}}", "index out of range: 2"),
        ("{{slice .ID 0 4}}", "index out of range: 4"),
        ("{{range .ID}}{{end}}", "can't iterate over a string"),
        (r#"{{eq .N "3"}}"#, "incompatible types"),
        ("{{len .N}}", "expected string, slice or map"),
        (r#"{{template "none"}}"#, "template \"none\" is not defined"),
        ("{{'ab'}}", "single quotes"),
        ("{{if 1}}{{$x := 1}}{{end}}{{$x}}", "undefined variable $x"),
    ] {
        let result = render(text);
        let error = result.expect_err(text).fault.message;
        assert!(error.contains(reason), "{text}: {error}");
    }
}

#[test]
fn an_error_points_at_its_action() {
    for (text, action, kind) in [
        ("{{.ID}} {{ .Nope }} {{.N}}", " .Nope ", FaultKind::Unknown),
        (
            "{{if .ID}}{{slice .ID 9}}{{end}}",
            "slice .ID 9",
            FaultKind::OutOfRange,
        ),
        ("{{.ID}}{{nosuch 1}}", "nosuch 1", FaultKind::Syntax),
        ("{{.ID}}{{.N #", "", FaultKind::Unclosed),
    ] {
        let error = render(text).unwrap_err();
        assert_eq!(
            (&text[error.action], error.fault.kind),
            (action, kind),
            "{text}"
        );
    }
}

#[test]
fn time_and_memory_are_bounded() {
    let doubled = ["{{$x := .ID}}", &"{{$x = print $x $x}}".repeat(60)].concat();
    for text in [
        "{{pad .ID 99999999999999 0}}",
        r#"{{printf "%99999999999999d" 1}}"#,
        r#"{{printf "%999999s" (split (pad "x" 0 9999) "")}}"#,
        r#"{{$x := pad "x" 0 99999}}{{join (split $x "") $x}}"#,
        "{{range 99999999999}}{{end}}",
        r#"{{range 99}}{{pad "x" 0 99999}}{{end}}"#,
        r#"{{define "t"}}{{template "t"}}{{end}}{{template "t"}}"#,
        &doubled,
    ] {
        assert_eq!(
            render(text).unwrap_err().fault.kind,
            FaultKind::Limit,
            "{text}"
        );
    }
    for text in [
        ["{{", &"(".repeat(100_000), "}}"].concat(),
        "{{if 1}}".repeat(10_000),
    ] {
        assert!(
            render(&text)
                .unwrap_err()
                .to_string()
                .contains("nested more than")
        );
    }
    let long = [
        "{{if 0}}",
        &"{{else if 0}}".repeat(10_000),
        "{{else}}x{{end}}",
    ]
    .concat();
    assert_eq!(render(&long).as_deref(), Ok("x"));
}

#[test]
fn fields_are_checked_without_data() {
    let check = |text: &str| {
        Template::parse(text, Syntax::default())
            .unwrap()
            .check_fields(&["ID", "Labels"])
    };
    for text in [
        "{{.ID}} {{json .}} {{.}}",
        "{{range .Labels}}{{.Anything}}{{end}}",
        "{{with .Labels}}{{.Anything}}{{else}}{{.ID}}{{end}}",
        "{{$x := .ID}}{{$x.Anything}}",
    ] {
        assert_eq!(check(text), Ok(()), "{text}");
    }
    for text in [
        "{{.Nmae}}",
        "{{.Nmae.Deeper}}",
        "{{upper .Nmae}}",
        "{{if .ID}}{{.Nmae}}{{end}}",
        "{{if (eq .Nmae 1)}}{{end}}",
        "{{range .Labels}}{{else}}{{.Nmae}}{{end}}",
    ] {
        let error = check(text).unwrap_err().to_string();
        assert_eq!(
            error, "unknown field .Nmae: expected one of .ID .Labels",
            "{text}"
        );
    }
}
