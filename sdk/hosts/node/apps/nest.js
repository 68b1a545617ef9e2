// A NestJS application. With the argument "hook", it waits for its worker during the shutdown.
import "reflect-metadata";
import { Controller, Module, Post, Req } from "@nestjs/common";
import { NestFactory } from "@nestjs/core";
import { placeOrder, startWorker } from "./shop.cjs";

class Orders {
  place(request) {
    return placeOrder(request.url);
  }
}

class Shop {
  async onModuleInit() {
    this.worker = await startWorker();
  }

  async onModuleDestroy() {
    if (process.argv[2] === "hook") await this.worker.stop();
  }
}

// Node.js has no decorator syntax.
Req()(Orders.prototype, "place", 0);
Post()(Orders.prototype, "place", Object.getOwnPropertyDescriptor(Orders.prototype, "place"));
Controller("orders")(Orders);
Module({ controllers: [Orders] })(Shop);

const app = await NestFactory.create(Shop, { logger: ["error"] });
app.enableShutdownHooks();
await app.listen(0, "127.0.0.1");
console.log(`Local: ${await app.getUrl()}`);
