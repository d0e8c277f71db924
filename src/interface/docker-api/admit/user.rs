//! Admission of users and their passwords. No error quotes a password.

use serde::de::DeserializeOwned;
use serde_json::Value;
use swarmr_api_types::user::{UserCreate, UserUpdate};
use swarmr_http_server::error::ApiError;
use swarmr_spec::remote::validate_client_name;
use swarmr_spec::validate::Problem;

use super::problem;
use crate::http::lenient::{decode, parse};

const PASSWORD: &str = "Password";
const MIN_PASSWORD_CHARACTERS: usize = 8;
/// Even when percent-encoded, a password of this size fits into the sign-in form.
const MAX_PASSWORD_BYTES: usize = 1024;

pub(crate) fn user(body: &[u8]) -> Result<UserCreate, ApiError> {
    let user: UserCreate = read(body)?;
    let problems = validate_client_name(&user.name).into_iter();
    require_none(problems.chain(password_problem(&user.password)).collect())?;
    Ok(user)
}

pub(crate) fn user_update(body: &[u8]) -> Result<UserUpdate, ApiError> {
    let update: UserUpdate = read(body)?;
    if update == UserUpdate::default() {
        return Err(ApiError::bad_request(
            "invalid user update: it changes nothing; set Role, Password or both, or Namespaces",
        ));
    }
    let problem = update.password.as_deref().and_then(password_problem);
    require_none(Vec::from_iter(problem))?;
    Ok(update)
}

/// Returns a body in which only the presence of a password remains. It is empty if the body is
/// malformed.
pub(crate) fn without_password(body: &[u8]) -> Vec<u8> {
    without_value(body, PASSWORD)
}

pub(super) fn without_value(body: &[u8], field: &str) -> Vec<u8> {
    let Ok(mut value) = parse(body) else {
        return Vec::new();
    };
    if let Some(secret) = value.get_mut(field) {
        *secret = Value::Bool(true);
    }
    value.to_string().into_bytes()
}

fn read<T: DeserializeOwned>(body: &[u8]) -> Result<T, ApiError> {
    let value = parse(body)?;
    // The decoder would quote a value of the wrong type.
    if value.get(PASSWORD).is_some_and(|it| !it.is_string()) {
        return Err(ApiError::bad_request(
            "invalid request: Password: expected a string",
        ));
    }
    decode(value)
}

fn password_problem(password: &str) -> Option<Problem> {
    let got = if password.len() > MAX_PASSWORD_BYTES {
        "a longer password"
    } else if password.chars().count() < MIN_PASSWORD_CHARACTERS {
        "a shorter password"
    } else if password.contains(char::is_control) {
        // It could not be typed into the sign-in form.
        "a password with a control character"
    } else {
        return None;
    };
    let allowed = format!(
        "expected at least {MIN_PASSWORD_CHARACTERS} characters and at most {MAX_PASSWORD_BYTES} \
         bytes, without line breaks or other control characters"
    );
    Some(problem(PASSWORD, got, &allowed))
}

fn require_none(problems: Vec<Problem>) -> Result<(), ApiError> {
    if problems.is_empty() {
        Ok(())
    } else {
        Err(ApiError::invalid("user", problems))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn body(password: impl Into<Value>) -> Vec<u8> {
        let user = json!({"name": "alice", "role": "viewer", "password": password.into()});
        user.to_string().into_bytes()
    }

    #[test]
    fn password_length_is_limited_in_characters_and_bytes() {
        for password in ["é".repeat(8), "x".repeat(1024), " spaces  ".to_owned()] {
            assert_eq!(user(&body(password.clone())).unwrap().password, password);
        }
        for (password, got) in [
            ("é".repeat(7), "a shorter password"),
            ("é".repeat(513), "a longer password"),
            ("two\nlines".to_owned(), "a control character"),
        ] {
            let message = user(&body(password)).unwrap_err().body.message;
            assert!(message.contains(got), "{message}");
        }
    }

    #[test]
    fn errors_do_not_quote_the_password() {
        for password in [json!("4711"), json!(47_114_711), json!(["47114711"])] {
            let error = user(&body(password)).unwrap_err();
            assert_eq!(error.status, 400);
            assert!(!format!("{error:?}").contains("4711"), "{error:?}");
        }
    }

    #[test]
    fn update_must_set_a_known_field() {
        let message = |body: &str| user_update(body.as_bytes()).unwrap_err().body.message;
        assert!(message("{}").contains("set Role, Password or both"));
        assert!(message(r#"{"Role": "admin", "Name": "bob"}"#).contains("unknown field `Name`"));
    }

    #[test]
    fn password_is_removed_whatever_the_case_of_its_key() {
        let stripped: Value = serde_json::from_slice(&without_password(&body("hunter22"))).unwrap();
        let expected = json!({"Name": "alice", "Role": "viewer", "Password": true});
        assert_eq!(stripped, expected);
        assert_eq!(without_password(br#"{"Password": "hunter22""#), b"");
    }
}
