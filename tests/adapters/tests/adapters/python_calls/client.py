"""Calls the application `payments` as `backoffice`. The argument is the URL of NATS."""

import asyncio
import json
import sys

import nats


async def main():
    client = await nats.connect(sys.argv[1], inbox_prefix="catga-reply.backoffice.payments")

    async def call(name, message, headers=None):
        subject = f"catga-call.payments.backoffice.{name}"
        response = await client.request(subject, json.dumps(message).encode(), timeout=30, headers=headers)
        return int(response.headers["Catga-Status"]), json.loads(response.data)

    for _ in range(2):
        answer = await call("payment.charge", {"account": "zoë", "cents": 500}, {"Idempotency-Key": "invoice-17"})
        assert answer == (200, {"charged": 500}), answer

    status, problem = await call("payment.charge", {"account": "zoë", "cents": 5000})
    assert (status, problem["code"], problem["outcome"]) == (409, "over-limit", "not-executed"), problem
    assert problem["value"] == {"OverLimit": {"limit": 1000}}, problem

    status, problem = await call("payment.charge", {"account": "zoë", "cents": 1, "tip": 1})
    assert status == 400 and "no field `tip`" in problem["detail"], problem

    answer = await call("payment.account", {"account": "zoë"})
    assert answer == (200, {"charged": 500}), answer
    await client.close()


asyncio.run(main())
