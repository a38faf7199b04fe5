#!/usr/bin/env python3
"""Stored templates: the commands, sending through each API with django-anymail and boto3, and failures of nodes."""

import json
import os
import shutil
import urllib.parse
from textwrap import dedent

from helpers import small_disks
from helpers.framework_relay import PYTHON, relay
from helpers.service import Service
from helpers.stored_templates import add, save
from support import Stage, check, command, equal, main, until
from tiers import declare

HTML = "<p>Hello {{name}}</p>{{#each items}}<i>{{this}}</i>{{/each}}"


def contents(mails):
    """The subject and the HTML of each recipient's message."""
    return {
        mail.recipients[0]: (mail.parsed()["Subject"], mail.parsed().get_body().get_content().strip()) for mail in mails
    }


def post(service, node=None, **fields):
    message = {"from": "shop@example.com", "to": "ann@example.net", **fields}
    response = service.call("POST", "/api/v1/messages", message, node)
    return response.status, json.loads(response.body)


def rendered(service, node=None, **fields):
    """Sends a message and returns its body."""
    subject = os.urandom(8).hex()
    status, answer = post(service, node, subject=subject, **fields)
    equal(status, 202, answer)
    return contents(service.copies(subject).values())["ann@example.net"][1]


@declare(needs="anymail")
def anymail():
    """django-anymail sends by each provider's template ID, with each recipient's values"""
    with relay() as service:
        for dialect, identifier in [
            ("sendgrid", "d-42ab"),
            ("mailgun", "order"),
            ("postmark", "1234"),
            ("ses", "Order"),
        ]:
            save(
                service.node,
                dialect,
                "--key",
                "shop",
                "--dialect",
                dialect,
                "--id",
                identifier,
                "--subject",
                "Order {{order}}",
                html="<p>{{name}}: {{order}}</p>",
            )
            mails = service.django(f"""
                from anymail.message import AnymailMessage
                settings.configure(
                    EMAIL_BACKEND="anymail.backends.{dialect.replace("ses", "amazon_ses")}.EmailBackend",
                    ANYMAIL=dict(
                        SENDGRID_API_KEY=KEY, SENDGRID_API_URL=URL + "/v3/", MAILGUN_API_KEY=KEY,
                        MAILGUN_API_URL=URL + "/v3", POSTMARK_SERVER_TOKEN=KEY, POSTMARK_API_URL=URL,
                        AMAZON_SES_CLIENT_PARAMS=dict(endpoint_url=URL, region_name="eu-west-1",
                                                      aws_access_key_id=KEY_ID, aws_secret_access_key=KEY)))
                django.setup()
                AnymailMessage(
                    from_email="shop@example.com", to=["ann@example.net", "bob@example.net"],
                    template_id="{identifier}", merge_global_data=dict(name="Gäste"),
                    merge_data={{"ann@example.net": dict(name="<Ann>", order="1"),
                                "bob@example.net": dict(order="2")}},
                ).send()
            """)
            ann = "<Ann>" if dialect == "ses" else "&lt;Ann&gt;"
            equal(
                contents(mails),
                {"ann@example.net": ("Order 1", f"<p>{ann}: 1</p>"), "bob@example.net": ("Order 2", "<p>Gäste: 2</p>")},
                dialect,
            )


@declare(needs="anymail")
def ses_calls():
    """boto3 creates, reads, updates, lists, uses and deletes templates in both versions of the SES API"""
    with relay() as service:
        save(service.node, "Shared", text="shared")
        mails = service.run(
            PYTHON,
            "-c",
            dedent("""
            import boto3, os, json
            options = dict(endpoint_url=os.environ["URL"], region_name="eu-west-1",
                           aws_access_key_id=os.environ["KEY_ID"], aws_secret_access_key=os.environ["KEY"])
            v1, v2 = boto3.client("ses", **options), boto3.client("sesv2", **options)
            def fails(error, text, call, **arguments):
                try:
                    call(**arguments)
                except error as failure:
                    assert text in str(failure), failure
                else:
                    raise AssertionError(f"{arguments} succeeded")
            content = {"Subject": "Hi {{name}}", "Html": "<p>\\r\\n\\t{{name}} & ü</p>" + " " * 400_000}
            v2.create_email_template(TemplateName="Two", TemplateContent=content)
            assert v2.get_email_template(TemplateName="Two")["TemplateContent"] == content
            assert v1.get_template(TemplateName="Two")["Template"]["HtmlPart"] == content["Html"]
            errors = v2.exceptions
            fails(errors.AlreadyExistsException, "Two", v2.create_email_template, TemplateName="Two",
                  TemplateContent=content)
            fails(errors.NotFoundException, "shared", v2.update_email_template, TemplateName="Shared",
                  TemplateContent=content)
            fails(errors.BadRequestException, "shared", v2.delete_email_template, TemplateName="Shared")
            fails(errors.BadRequestException, "line 1, column 2", v2.update_email_template, TemplateName="Two",
                  TemplateContent={"Text": "a{{#if b}}"})
            v2.update_email_template(TemplateName="Two", TemplateContent={"Subject": "2 {{name}}", "Text": "{{name}}"})
            v1.create_template(Template={"TemplateName": "One", "SubjectPart": "x", "HtmlPart": content["Html"]})
            v1.update_template(Template={"TemplateName": "One", "SubjectPart": "1 {{name}}", "TextPart": "{{name}}"})
            fails(v1.exceptions.AlreadyExistsException, "One", v1.create_template,
                  Template={"TemplateName": "One", "TextPart": "x"})
            pages = v1.get_paginator("list_templates").paginate(PaginationConfig={"PageSize": 2})
            assert [one["Name"] for page in pages for one in page["TemplatesMetadata"]] == ["One", "Shared", "Two"]
            assert len(v2.list_email_templates()["TemplatesMetadata"]) == 3

            def to(name):
                return {"ToAddresses": [name + "@example.net"]}
            arn = "arn:aws:ses:eu-west-1:000000000000:template/Two"
            v2.send_email(FromEmailAddress="shop@example.com", Destination=to("a"),
                          Content={"Template": {"TemplateArn": arn, "TemplateData": '{"name": "A"}'}})
            one = dict(Source="shop@example.com", Template="One")
            v1.send_templated_email(**one, Destination=to("b"), TemplateData='{"name": "B"}')
            fails(v1.exceptions.ClientError, "needs a value for name", v1.send_templated_email, **one,
                  Destination=to("x"), TemplateData="{}")
            bulk = v1.send_bulk_templated_email(**one, DefaultTemplateData='{"name": "all"}', Destinations=[
                {"Destination": to("c"), "ReplacementTemplateData": '{"name": "C"}'}, {"Destination": to("d")},
                {"Destination": {"ToAddresses": ["no address"]}}])
            statuses = [entry["Status"] for entry in bulk["Status"]]
            assert statuses == ["Success", "Success", "InvalidParameterValue"], bulk
            v1.delete_template(TemplateName="One")
            v1.delete_template(TemplateName="One")
            v2.delete_email_template(TemplateName="Two")
            fails(errors.NotFoundException, "Two", v2.get_email_template, TemplateName="Two")
            fails(v1.exceptions.TemplateDoesNotExistException, "One", v1.send_templated_email, **one,
                  Destination=to("x"), TemplateData="{}")
        """),
        )
        equal(
            contents(mails),
            {
                "a@example.net": ("2 A", "A"),
                "b@example.net": ("1 B", "B"),
                "c@example.net": ("1 C", "C"),
                "d@example.net": ("1 all", "all"),
            },
            "messages",
        )
        check(
            "template remove" in command(service.node, "audit", "--by", "shop").stdout,
            "the key's changes are not audited",
        )


@declare("basic")
def versions_and_owners():
    """Versions, tags, IDs, layouts and defaults; a key uses its own templates and the shared ones, and no others"""
    with Stage() as stage:
        service = Service(stage).start()
        node = service.node
        service.run("key", "add", "other", "--sender", "example.com")
        save(node, "secret", "--key", "other", text="secret")
        equal(post(service, template="secret")[0], 422, "status for another key's template")
        save(node, "hello", "--id", "42", "--tag", "first", html=HTML)
        data = {"name": "<Ann>", "items": [1, 2]}
        equal(rendered(service, template="42", data=data), "<p>Hello &lt;Ann&gt;</p><i>1</i><i>2</i>", "by ID")
        equal(save(node, "hello", "--tag", "first", html=HTML)["changed"], False, "a repeated save")
        for number in range(2, 23):
            saved = save(node, "hello", text=f"version {number}")
        equal(
            (saved["template"]["version"], saved["template"]["ids"], saved["deletedVersions"]),
            (22, ["42"], [3]),
            "last",
        )
        equal(
            [rendered(service, template="hello", templateVersion=version) for version in (None, 21, "first")],
            ["version 22", "version 21", "<p>Hello </p>"],
            "versions",
        )
        equal(post(service, template="hello", templateVersion=2)[0], 422, "status for a deleted version")
        deleted = command(node, "template", "preview", "hello", "--version", "2").stderr
        check("hello with the version 2" in deleted, f"the preview of a deleted version says {deleted}")
        equal(service.run("template", "show", "hello", "--version", "1", "--part", "html"), HTML, "the source")

        save(node, "frame", text="[{{{@content}}}] {{company}}", defaults='{"company": "Shop"}')
        save(node, "hello", "--key", "shop", "--layout", "frame", text="own {{name}}", defaults='{"name": "you"}')
        equal(rendered(service, template="hello"), "[own you] Shop", "the key's own template in a layout")
        service.run("template", "remove", "hello", "--key", "shop")
        equal(rendered(service, template="hello"), "version 22", "the shared template")
        for options, files, expected in [
            (["--id", "42"], {"text": "x"}, "already names the template hello"),
            (["--key", "none"], {"text": "x"}, "no key is named none"),
            (["--layout", "hello"], {"text": "x"}, "lacks {{{@content}}}"),
            ([], {"text": "x", "defaults": "[1]"}, f"{stage.directory}/defaults: expected an object"),
            ([], {"html": "\n  {{#each}}"}, "html, line 2, column 3"),
        ]:
            check(expected in add(node, "bad", *options, **files).stderr, f"no error with {expected!r}")
        equal(
            [entry["name"] for entry in service.json("template", "list")["templates"]],
            ["frame", "hello", "secret"],
            "list",
        )
        save(node, "n" * 128, "--id", "long", text="x")
        rows = [line.split() for line in service.run("template", "list").splitlines()]
        check(["n" * 128, "(shared)", "1", "baton", "long"] in rows, f"a long name hides columns: {rows}")
        for fields in (
            {"data": {"a": 1}, "text": "x"},
            {"template": "hello", "text": "x"},
            {"template": "hello", "data": 1},
        ):
            equal(post(service, **fields)[0], 400, f"status for {fields}")


def changes():
    """A node that has cached a template sends what it has stored after each change; costly requests still succeed"""
    with Stage() as stage:
        service = Service(stage, 3).start()
        writer, reader = service.nodes[:2]

        def expect(body):
            def is_stored():
                done = command(reader, "template", "preview", "hello", "--key", "shop", "--json")
                return done.returncode == 0 and json.loads(done.stdout)["text"] == body

            until(is_stored, f"the other node has stored {body}")
            for node in (writer, reader, reader):
                equal(rendered(service, node, template="hello"), body, f"the body from {node.name}")

        for text in ("first", "second"):
            save(writer, "hello", text=text)
            expect(text)
        save(writer, "frame", text="[{{{@content}}}]")
        save(writer, "hello", "--key", "shop", "--layout", "frame", text="own")
        expect("[own]")
        save(writer, "frame", text="({{{@content}}})")
        expect("(own)")
        service.run("template", "remove", "hello", "--key", "shop")
        expect("second")
        service.run("template", "remove", "hello")
        equal(post(service, template="hello")[0], 422, "status for a removed template")
        until(lambda: post(service, reader, template="hello", test=True)[0] == 422, "the other node rejects it too")

        save(writer, "square", text="{{#each a}}{{#each @root.a}}x{{/each}}{{/each}}")
        for count in (1, 2, 100):
            equal(rendered(service, template="square", data={"a": [0] * count}), "x" * count**2, "the body")
        save(writer, "hello", text="third")
        expect("third")
        batch = [
            {"from": "shop@example.com", "to": f"{name}@example.net", "subject": "batch", "template": name}
            for name in ("hello", "frame")
        ]
        response = service.call("POST", "/api/v1/messages/batch", {"messages": batch})
        check(response.status < 300, response.body)
        bodies = sorted(body for _, body in contents(service.copies("batch", 2).values()).values())
        equal(bodies, ["()", "third"], "a batch with only one of its templates cached")


def retry_after_change():
    """A retry gets a conflict if its template is gone or now fails, and a new request gets the template's error"""
    with Stage() as stage:
        service = Service(stage).start()

        def status(key, name):
            message = {"from": "shop@example.com", "to": "ann@example.net", "subject": name, "template": name,
                       "data": {"a": [0] * 1000}}
            return service.call("POST", "/api/v1/messages", message, headers={"Idempotency-Key": key}).status

        for name in ("gone", "costly"):
            save(service.node, name, text="hello")
            equal(status(name, name), 202, "the first request")
        service.run("template", "remove", "gone")
        save(service.node, "costly", text="{{#each @root.a}}" * 3 + "x" + "{{/each}}" * 3)
        equal([status(name, name) for name in ("gone", "costly")], [409, 409], "the retries")
        equal([status("unused", name) for name in ("gone", "costly")], [422, 413], "new requests")


def provider_requests():
    """Resend's variables, Mailgun's versions, SendGrid's legacy tags, unsubscribe links, and hostile values"""
    with Stage() as stage:
        service = Service(stage).start()
        node, addresses = service.node, {"from": "shop@example.com", "to": "ann@example.net"}
        save(
            node,
            "resend",
            "--dialect",
            "resend",
            "--subject",
            "R {{{N}}}",
            html='<a href="{{{RESEND_UNSUBSCRIBE_URL}}}">x</a>',
        )
        equal(
            service.call("POST", "/emails", {**addresses, "template": {"id": "resend"}}).status,
            422,
            "a missing variable",
        )
        hostile = "1\r\nBcc: eve@example.net"
        service.call("POST", "/emails", {**addresses, "template": {"id": "resend", "variables": {"N": hostile}}})
        message = service.copies("R 1 Bcc: eve@example.net")["ann@example.net"].parsed()
        check(message["Bcc"] is None and message["List-Unsubscribe"], f"header fields: {message.keys()}")
        check('href="http://127.0.0.1' in message.get_body().get_content(), "the unsubscribe link is not filled in")

        save(
            node,
            "mailgun",
            "--dialect",
            "mailgun",
            "--tag",
            "v1",
            html="{{#if on}}{{user.name}}{{/if}} %recipient_email%",
        )
        save(node, "mailgun", html="newer")
        for field in "t:variables", "h:X-Mailgun-Variables":
            form = {
                **addresses,
                "subject": field,
                "template": "mailgun",
                "t:version": "v1",
                field: '{"on": true, "user": {"name": "Ann"}}',
            }
            equal(service.call("POST", "/v3/example.com/messages", urllib.parse.urlencode(form)).status, 200, field)
            equal(contents(service.copies(field).values())["ann@example.net"][1], "Ann ann@example.net", field)

        save(node, "legacy", "--dialect", "sendgrid", "--subject", "[<%subject%>]", html="-name-: <%body%>!")
        request = {
            "from": {"email": "shop@example.com"},
            "subject": "S",
            "template_id": "legacy",
            "content": [{"type": "text/html", "value": "<b>-name-</b>"}],
            "personalizations": [{"to": [{"email": "ann@example.net"}], "substitutions": {"-name-": "Ann"}}],
        }
        equal(service.call("POST", "/v3/mail/send", request).status, 202, "a legacy template")
        equal(contents(service.copies("[S]").values())["ann@example.net"][1], "Ann: <b>Ann</b>!", "a legacy template")

        save(node, "large", text="{{#each a}}{{@root.b}}{{/each}}")
        entry = {"to": [{"email": "ann@example.net"}], "dynamic_template_data": {"a": [1] * 1000, "b": "x" * 10_000}}
        response = service.call(
            "POST", "/v3/mail/send", {**request, "template_id": "large", "personalizations": [entry] * 20}
        )
        check(response.status == 413 and b"send fewer" in response.body, f"200 MB of output: {response.status}")
        public = {"Authorization": "", "X-Postmark-Server-Token": "POSTMARK_API_TEST"}
        response = service.call("POST", "/email/withTemplate", {**addresses, "TemplateAlias": "legacy"}, headers=public)
        equal((response.status, json.loads(response.body)["ErrorCode"]), (422, 1101), "the public test token")


@declare("all", needs="root e2fsprogs")
def machines():
    """Templates survive a full disk, the replacement of every machine, and a restore"""
    with Stage() as stage:
        service = Service(stage, 3, tracking=False)
        last = service.nodes[2]
        disk = small_disks.SmallDisk(stage, last.data, 256 << 20)
        service.start()
        disk.fill()
        save(service.node, "hello", "--key", "shop", text="Hello {{name}}" + " " * 400_000)
        os.remove(f"{last.data}/ballast")

        def check_sends(node):
            until(
                lambda: post(service, node, template="hello", test=True)[0] == 200, f"{node.name} has the template", 60
            )
            equal(rendered(service, node, template="hello", data={"name": node.name}), f"Hello {node.name}", "the body")

        def wipe(node):
            node.kill()
            disk.replace() if node is last else shutil.rmtree(node.data)

        check_sends(last)
        for node in service.nodes:
            wipe(node)
            node.start()
            check_sends(node)
            service.run("wait", "--for", "can-lose-one", "--timeout", "55s", node=node)
        service.run("backup", f"{stage.directory}/backup")
        for node in service.nodes:
            wipe(node)
        for node in service.nodes:
            node.launch()
        until(lambda: command(service.node, "restore", f"{stage.directory}/backup").returncode == 0, "the restore", 90)
        check_sends(service.nodes[1])


if __name__ == "__main__":
    small_disks.isolate()
    main(anymail, ses_calls, versions_and_owners, changes, retry_after_change, provider_requests, machines)
