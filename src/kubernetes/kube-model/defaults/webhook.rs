//! Defaults of admission and conversion webhooks.

use crate::json::{Object, set_default};

pub(super) fn apply(type_name: &str, object: &mut Object) {
    match type_name.rsplit('.').next().unwrap_or_default() {
        "MutatingWebhook" => {
            webhook(object);
            set_default(object, "reinvocationPolicy", "Never");
        }
        "ValidatingWebhook" => webhook(object),
        "RuleWithOperations" => set_default(object, "scope", "*"),
        "ServiceReference" => set_default(object, "port", 443),
        _ => {}
    }
}

fn webhook(object: &mut Object) {
    set_default(object, "failurePolicy", "Fail");
    set_default(object, "matchPolicy", "Equivalent");
    set_default(object, "namespaceSelector", Object::new());
    set_default(object, "objectSelector", Object::new());
    set_default(object, "timeoutSeconds", 10);
}
