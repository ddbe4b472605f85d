import time

from fastapi import FastAPI

app = FastAPI()


@app.get("/")
async def home():
    return {"Hello": "World"}


@app.get("/sleep/{seconds}")
def work(seconds: float):
    time.sleep(seconds)
    return {"slept": seconds}
