"""An ordinary suite with a set-up and a teardown. Each test runs with a bug, and without it."""

import time

import hotel
import pytest


@pytest.fixture(autouse=True)
def rooms():
    for number in range(1, 4):
        hotel.put(f"rooms/{number}", "clean")
    hotel.put("settings/currency", "EUR")
    yield
    hotel.clear()


@pytest.mark.parametrize("kind", [hotel.Bookings, hotel.CorrectBookings])
def test_a_room_has_one_guest(kind):
    hotel.put("guests/1", "Ada")
    assert kind().book("1", "Ada")
    assert not kind().book("1", "Bo")
    hotel.put("rooms/1", "occupied")


@pytest.mark.parametrize("kind", [hotel.Desk, hotel.CorrectDesk])
def test_a_desk_shows_its_guest(kind):
    desk = kind()
    for number in range(4):
        desk.serve(f"guest {number}")
        time.sleep(0.25)
    desk.serve("guest 4")
    assert hotel.get("desks/front") == "guest 4"


@pytest.mark.parametrize("kind", [hotel.Rates, hotel.CorrectRates])
def test_the_cache_follows_the_rates(kind):
    rates = kind()
    time.sleep(0.3)
    expected = {f"rates/{room}": f"{room}0" for room in range(1, 4)}
    for key, value in expected.items():
        hotel.put(key, value)
    deadline = time.monotonic() + 10
    while rates.known != expected and time.monotonic() < deadline:
        time.sleep(0.05)
    assert rates.known == expected
